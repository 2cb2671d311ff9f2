// The state of the member and its cluster, with charts of the time since the page was opened.
import {call, metrics, needsSignIn} from './api.js';
import {card, cards, element, hexadecimal, note, number, problem, row, size, table} from './view.js';

const INTERVAL_MS = 2000;
const MAX_POINT_COUNT = 150;

// A chart's value is a function of the increase of the metrics between two samples.
const rate = (...names) => (increase, seconds) => names.reduce((sum, name) => sum + increase(name), 0) / seconds;
const mean = name => increase => 1000 * increase(`${name}_sum`) / Math.max(1, increase(`${name}_count`));
const CHARTS = {
  'Reads per second': rate('etcd_mvcc_range_total'),
  'Writes per second': rate('etcd_mvcc_put_total', 'etcd_mvcc_delete_total'),
  'Watch events per second': rate('etcd_debugging_mvcc_events_total'),
  'Mean duration of a read, ms': mean('etcd_server_range_duration_seconds'),
  'Mean sync of the log, ms': mean('etcd_disk_wal_fsync_duration_seconds'),
  'Mean commit of the database, ms': mean('etcd_disk_backend_commit_duration_seconds'),
};

function chart(title, compute, samples) {
  // A counter decreases when the member restarts.
  const values = samples.slice(1).map((sample, index) =>
    compute(name => Math.max(0, sample.metric(name) - samples[index].metric(name)), sample.seconds - samples[index].seconds));
  const [peak, span] = [Math.max(0, ...values), samples.at(-1).seconds - samples[0].seconds];
  const points = values.map((value, index) => `${100 * index / Math.max(1, values.length - 1)},${98 - 94 * value / (peak || 1)}`);
  return card(title, values.length ? number(values.at(-1)) : '…',
    element('svg', {viewBox: '0 0 100 100', preserveAspectRatio: 'none', 'aria-hidden': true}, element('path', {d: points.length ? `M${points.join(' ')}h0` : ''})),
    note(`0 to ${number(peak)} in the last ${Math.round(span)} s`));
}

const memberRow = (member, status) => row([
  (member.name ?? 'not started') + (member.ID === status.header.member_id ? ' (this member)' : ''),
  member.ID === status.leader ? 'leader' : member.isLearner ? 'learner' : 'follower',
  hexadecimal(member.ID), member.clientURLs?.join(' ') ?? '', member.peerURLs.join(' ')]);

/** Leaves equal contents in place, so that selections stay and screen readers do not repeat alerts. */
function update(node, ...children) {
  if (node.textContent !== children.map(child => child.textContent).join('')) node.replaceChildren(...children);
}

export async function overview(page, _, signal) {
  const [alarms, summary, charts] = [element('div', {}), element('div', {}), element('dl', {class: 'charts'})];
  const list = table('Members', ['Name', 'Role', 'ID', 'Client URLs', 'Peer URLs'], []);
  page.append(alarms, summary, charts, element('h2', {}, 'Members'), list);
  for (let samples = []; !signal.aborted; await new Promise(resolve => setTimeout(resolve, INTERVAL_MS))) {
    try {
      const [status, metric] = await Promise.all([call('maintenance/status'), metrics()]);
      samples = [...samples.slice(-MAX_POINT_COUNT), {metric, seconds: performance.now() / 1000}];
      charts.replaceChildren(...Object.entries(CHARTS).map(pair => chart(...pair, samples)));
      update(summary, cards({
        Alarms: status.errors?.filter(error => error.includes('alarm')).length || 'none',
        Revision: number(status.header.revision), Keys: number(metric('etcd_debugging_mvcc_keys_total')),
        Database: size(status.dbSize), 'In use': size(status.dbSizeInUse), Quota: status.dbSizeQuota > 0 ? size(status.dbSizeQuota) : 'none',
      }));
      update(list.querySelector('tbody'), ...(await call('cluster/member/list')).members.map(member => memberRow(member, status)));
      update(alarms, ...(status.errors ?? []).map(problem));
    } catch (error) {
      if (needsSignIn(error)) throw error;
      update(alarms, problem(`This page is not up to date: ${error.message}`));
    }
  }
}
