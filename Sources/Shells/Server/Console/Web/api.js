// Calls of the JSON gateway. Keys and values are strings with one character per byte, as `atob` returns them.

export const bytesOf = text => Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join('');

/** Returns the first key after all keys with a prefix. */
export function prefixEnd(prefix) {
  const stem = prefix.replace(/\xff+$/, '');
  return stem ? stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1) : '\0';
}

export const rangeOf = (prefix, from = prefix) => ({key: btoa(from || '\0'), range_end: btoa(prefixEnd(prefix))});
export const needsSignIn = error => /user name is empty|invalid auth token|revision of auth store is old/.test(error.message);

async function post(path, body, signal) {
  const headers = sessionStorage.token ? {Authorization: sessionStorage.token} : {};
  const response = await fetch(`/v3/${path}`, {method: 'POST', body: JSON.stringify(body), headers, signal});
  if (response.ok) return response;
  const failure = await response.json().catch(() => ({}));
  throw new Error(failure.message ?? failure.error?.message ?? `${response.status} ${response.statusText}`);
}

export const call = async (path, body = {}) => (await post(path, body)).json();

/** Yields the responses of a watch until it fails or the signal aborts it. */
export async function* watch(request, signal) {
  const reader = (await post('watch', {create_request: request}, signal)).body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; ;) {
    const {value, done} = await reader.read();
    if (done) throw new Error('The member has ended the watch.');
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const {result, error} of lines.filter(Boolean).map(line => JSON.parse(line))) {
      if (error || result.canceled) throw new Error(error?.message ?? result.cancel_reason ?? 'The next revision has been compacted.');
      yield result;
    }
  }
}

/** Returns a function that looks up the current value of a metric, summed over its labels. */
export async function metrics() {
  const sums = new Map();
  for (const [, name, value] of (await (await fetch('/metrics')).text()).matchAll(/^(\w+).* (\S+)$/gm)) {
    sums.set(name, (sums.get(name) ?? 0) + Number(value));
  }
  return name => sums.get(name) ?? 0;
}
