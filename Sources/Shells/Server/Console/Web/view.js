// Elements and formats. Strings always become text nodes, never markup.
import {bytesOf} from './api.js';

export function element(name, attributes, ...children) {
  const node = ['svg', 'path'].includes(name) ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  node.append(...children);
  return node;
}

export const address = (page, parameters) => `#${page}?${new URLSearchParams(parameters)}`;
export const link = (text, page, parameters) => element('a', {href: address(page, parameters)}, text);
export const note = (...parts) => element('p', {class: 'note'}, ...parts);
export const problem = text => element('p', {role: 'alert'}, text);
export const card = (title, ...value) => element('div', {}, element('dt', {}, title), element('dd', {}, ...value));
export const cards = values => element('dl', {class: 'cards'}, ...Object.entries(values).map(pair => card(...pair)));
export const row = cells => element('tr', {}, ...cells.map(cell => element('td', {}, cell)));

/** Returns a table, which the keyboard can scroll on narrow screens. */
export const table = (name, titles, rows) => element('div', {class: 'table', tabindex: 0, role: 'region', 'aria-label': name},
  element('table', {}, element('thead', {}, element('tr', {}, ...titles.map(title => element('th', {scope: 'col'}, title)))), element('tbody', {}, ...rows.map(row))));

export const input = (label, attributes) => element('label', {}, label, element('input', {spellcheck: false, autocapitalize: 'none', ...attributes}));

export const choice = (label, name, options, chosen) => element('label', {}, label,
  element('select', {name}, ...options.map(option => new Option(option, option, false, option === chosen))));

export function form(button, submit, ...fields) {
  const node = element('form', {}, ...fields, element('button', {}, button));
  node.onsubmit = event => {
    event.preventDefault();
    submit(Object.fromEntries(new FormData(node)));
  };
  return node;
}

/** Returns a form that opens a page with another prefix, or reloads it. */
export const prefixForm = (page, prefix, ...fields) => form('Show', values => {
  const target = address(page, {...values, prefix: values.prefix === printable(prefix) ? prefix : bytesOf(values.prefix)});
  if (target === location.hash) dispatchEvent(new Event('hashchange'));
  else location.hash = target;
}, input('Prefix', {name: 'prefix', value: printable(prefix)}), ...fields);

export const number = (value = 0) => Number(value).toLocaleString('en', {maximumFractionDigits: value < 100 ? 2 : 0});
export const hexadecimal = id => BigInt.asUintN(64, BigInt(id)).toString(16);

export function size(bytes = 0) {
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${Number((bytes / 1000 ** power).toPrecision(3))} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`;
}

/** Returns bytes as text; undefined if they are not UTF-8 or contain control characters. */
export function text(bytes) {
  if (/[\0-\x08\x0b\x0c\x0e-\x1f]/.test(bytes)) return undefined;
  try {
    return new TextDecoder('utf-8', {fatal: true}).decode(Uint8Array.from(bytes, byte => byte.charCodeAt(0)));
  } catch {
    return undefined;
  }
}

export const byteDigits = byte => byte.charCodeAt(0).toString(16).padStart(2, '0');
export const printable = bytes => text(bytes) ?? bytes.replace(/[^ -~]/g, byte => `\\x${byteDigits(byte)}`);
