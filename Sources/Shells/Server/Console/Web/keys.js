// The pages about keys. Their reads are serializable, so that they also work without a quorum.
import {call, prefixEnd, rangeOf, watch} from './api.js';
import {formats} from './values.js';
import {cards, choice, element, hexadecimal, link, note, number, prefixForm, printable, row, size, table} from './view.js';

const PAGE_LENGTH = 50;
const HISTORY_LENGTH = 10;
const MAX_ROW_COUNT = 200;

const read = request => call('kv/range', {serializable: true, ...request});
const keyLink = (key, revision = 0) => link(printable(key), 'key', {key, revision});
const leaseLink = id => id ? link(hexadecimal(id), 'lease', {id}) : 'none';

/** Returns a key or prefix with a link to each of its folders. */
function path(name, page) {
  const parts = name.match(/^\/?[^/]*\/|[^/]*\/|[^/]+/g) ?? [];
  return element('p', {}, link('All keys', page, {}), ...parts.flatMap((part, index) =>
    [' › ', part.endsWith('/') ? link(printable(part), page, {prefix: parts.slice(0, index + 1).join('')}) : printable(part)]));
}

/** Lists the keys and folders directly below a prefix. A folder is skipped with one request, whatever it contains. */
export async function keys(page, {prefix = '', from = prefix}) {
  page.append(prefixForm('keys', prefix), path(prefix, 'keys'));
  const rows = [];
  let hasMore = true;
  while (hasMore && rows.length < PAGE_LENGTH) {
    const {kvs = [], more} = await read({...rangeOf(prefix, from), keys_only: true, limit: PAGE_LENGTH - rows.length});
    hasMore = more;
    for (const kv of kvs) {
      const key = atob(kv.key);
      if (key < from) continue;
      const folder = key.slice(0, key.indexOf('/', Math.max(1, prefix.length)) + 1);
      rows.push(folder ? [link(printable(folder), 'keys', {prefix: folder}), '', ''] : [keyLink(key), kv.mod_revision, kv.version]);
      from = folder ? prefixEnd(folder) : `${key}\0`;
    }
  }
  page.append(rows.length ? table('Keys', ['Key', 'Revision', 'Version'], rows) : note('No keys.'), hasMore ? link('Next page', 'keys', {prefix, from}) : '');
}

export async function key(page, {key = '', revision = 0}) {
  const version = async (at, keys_only) => (await read({key: btoa(key), revision: String(at), keys_only})).kvs?.[0];
  page.append(path(key, 'keys'));
  let kv = await version(revision, false);
  if (!kv) throw new Error('The key does not exist.');
  const value = atob(kv.value ?? '');
  const views = formats(value);
  const [selector, shown] = [choice('Format', 'format', Object.keys(views)), element('pre', {}, Object.values(views)[0]())];
  selector.onchange = event => shown.replaceChildren(views[event.target.value]());
  page.append(cards({Revision: kv.mod_revision, 'Created at revision': kv.create_revision, Version: kv.version, Size: size(value.length), Lease: leaseLink(kv.lease)}),
    Number(revision) ? link('Current version', 'key', {key}) : '', element('form', {}, selector), shown, element('h2', {}, 'Earlier versions'));
  const rows = [];
  while (kv?.version > 1 && rows.length < HISTORY_LENGTH) {
    const earlier = BigInt(kv.mod_revision) - 1n;
    kv = await version(earlier, true).catch(error => /compacted/.test(error.message) ? undefined : Promise.reject(error));
    // The revision of the oldest stored version may itself be compacted, but the one before the next version is not.
    if (kv) rows.push([link(`Version ${kv.version}`, 'key', {key, revision: earlier}), kv.mod_revision]);
  }
  page.append(rows.length ? table('History', ['Version', 'Revision'], rows) : '',
    note(!kv ? 'Older versions are compacted.' : kv.version > 1 ? 'Open the last one for older versions.' : 'There are no older versions.'));
}

export async function prefixes(page, {prefix = '', depth = '1', order = 'bytes'}) {
  page.append(prefixForm('prefixes', prefix, choice('Depth', 'depth', ['1', '2', '3', '4'], depth), choice('Order', 'order', ['bytes', 'keys', 'revisions', 'writes'], order)),
    path(prefix, 'prefixes'));
  const found = await call('martlet/prefixes', {prefix: btoa(prefix), depth: Number(depth), order: order.toUpperCase(), limit: PAGE_LENGTH});
  const cells = (usage, title) => [
    title, size(usage.total_bytes), element('progress', {max: found.total.total_bytes ?? 1, value: usage.total_bytes ?? 0, 'aria-label': 'Share'}), size(usage.live_bytes),
    link(number(usage.keys), 'keys', {prefix: atob(usage.prefix ?? '')}), number(usage.revisions), number(1000 * (usage.recent_writes ?? 0) / found.recent_milliseconds)];
  const rows = (found.prefixes ?? []).map(usage => cells(usage, link(printable(atob(usage.prefix)), 'prefixes', {prefix: atob(usage.prefix), order})));
  page.append(table('Prefixes', ['Prefix', 'With history', 'Share', 'Current', 'Keys', 'Revisions', 'Writes per second'], [cells(found.total, 'Total'), ...rows]),
    found.incomplete ? note('Only the total includes all keys. Choose a longer prefix or a lower depth.') : '');
}

export async function liveWatch(page, {prefix}, signal) {
  const [state, pause] = [note('Choose a prefix, or leave it empty to watch all keys.'), element('button', {}, 'Pause')];
  page.append(prefixForm('watch', prefix ?? ''), state);
  if (prefix === undefined) return;
  const list = table('Events', ['Key', 'Event', 'Revision', 'Size', 'Received'], []);
  const body = list.querySelector('tbody');
  let [count, isPaused] = [0, false];
  pause.onclick = () => pause.replaceChildren((isPaused = !isPaused) ? 'Continue' : 'Pause');
  page.append(pause, list);
  try {
    for await (const {events = []} of watch(rangeOf(prefix), signal)) {
      state.replaceChildren(`Watching. Events: ${number(count += events.length)}`);
      for (const {type, kv} of isPaused ? [] : events.slice(-MAX_ROW_COUNT)) {
        // The link of a deletion opens the last value.
        body.prepend(row([keyLink(atob(kv.key), BigInt(kv.mod_revision) - (type ? 1n : 0n)), type ? 'delete' : 'put', kv.mod_revision,
          type ? '' : size(atob(kv.value ?? '').length), new Date().toLocaleTimeString()]));
        body.children[MAX_ROW_COUNT]?.remove();
      }
    }
  } finally {
    state.replaceChildren('The watch has ended. Choose Show to start again.');
  }
}

const remaining = lease => lease.TTL < 0 ? 'expired' : `${number(lease.TTL)} s`;

export async function leases(page, {from = 0}) {
  const {leases = []} = await call('lease/leases');
  const end = Number(from) + PAGE_LENGTH;
  const shown = await Promise.all(leases.slice(from, end).map(lease => call('lease/timetolive', lease)));
  const rows = shown.map(lease => [leaseLink(lease.ID), remaining(lease), `${number(lease.grantedTTL)} s`]);
  page.append(rows.length ? table('Leases', ['ID', 'Remaining', 'Granted'], rows) : note('No leases.'), end < leases.length ? link('Next page', 'leases', {from: end}) : '');
}

export async function lease(page, {id = 0}) {
  const {keys = [], ...lease} = await call('lease/timetolive', {ID: id, keys: true});
  page.append(cards({ID: hexadecimal(id), Remaining: remaining(lease), Granted: `${number(lease.grantedTTL)} s`, Keys: number(keys.length)}),
    table('Keys', ['Key'], keys.slice(0, MAX_ROW_COUNT).map(key => [keyLink(atob(key))])), keys.length > MAX_ROW_COUNT ? note(`These are the first ${MAX_ROW_COUNT} keys.`) : '');
}
