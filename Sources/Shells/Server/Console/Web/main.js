// Shows the page in the address. A page is a function that fills an element, and may continue until its signal aborts it.
import {call, needsSignIn} from './api.js';
import {key, keys, lease, leases, liveWatch, prefixes} from './keys.js';
import {overview} from './overview.js';
import {element, form, input, problem} from './view.js';

const PAGES = new Map(Object.entries({overview, keys, key, prefixes, watch: liveWatch, leases, lease}));
const main = document.querySelector('main');
const signOut = document.querySelector('#sign-out');
let controller;

async function show() {
  controller?.abort();
  controller = new AbortController();
  const {signal} = controller;
  const [wanted, query] = location.hash.slice(1).split('?');
  const name = PAGES.has(wanted) ? wanted : 'overview';
  const title = name[0].toUpperCase() + name.slice(1);
  const page = element('div', {});
  document.title = `${title} · Martlet`;
  for (const tab of document.querySelectorAll('nav a')) tab.setAttribute('aria-current', tab.hash.startsWith(`#${name}`));
  signOut.hidden = !sessionStorage.token;
  main.replaceChildren(element('h1', {}, title), page);
  try {
    await PAGES.get(name)(page, Object.fromEntries(new URLSearchParams(query)), signal);
  } catch (error) {
    if (signal.aborted) return;
    if (needsSignIn(error)) showSignIn();
    else page.prepend(problem(error.message));
  }
}

function showSignIn() {
  sessionStorage.removeItem('token');
  signOut.hidden = true;
  const outcome = element('div', {});
  const submit = user => call('auth/authenticate', user).then(({token}) => {
    sessionStorage.token = token;
    dispatchEvent(new Event('hashchange'));
  }, error => outcome.replaceChildren(problem(error.message)));
  main.replaceChildren(element('h1', {}, 'Sign in'), outcome, form('Sign in', submit,
    input('User', {name: 'name', autocomplete: 'username'}), input('Password', {name: 'password', type: 'password', autocomplete: 'current-password'})));
  main.querySelector('input').focus();
}

signOut.onclick = () => {
  sessionStorage.removeItem('token');
  show();
};
addEventListener('hashchange', () => {
  show();
  main.focus({preventScroll: true});
  scrollTo(0, 0);
});
show();
