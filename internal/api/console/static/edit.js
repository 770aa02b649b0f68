// Changes of a key. Each one is a compare-and-set on the revision that the user has seen.

import { explain, must, send, uncertain } from './api.js';
import { compact, decode, encode, fromHex, fromTyped, indent, isText, show, toHex, toTyped } from './bytes.js';
import { inDatabase } from './databases.js';
import { fill, h, notice, openDialog } from './dom.js';
import { count, plural, size } from './format.js';
import { refresh } from './live.js';
import { current, link } from './route.js';

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{db: number, key: Bytes, value: Bytes, revision: number, ttlMS: number}} Version revision 0: the key does not exist */

export const maxValueBytes = 256 << 10;

/** @type {(db: number, command: import('./api.js').Command, cut?: number) => Promise<any>} */
const call = async (db, command, cut) => must((await send({ db, run: [command], cut })).replies[0]);

/** @param {number} db */
const where = (db) => (db === 0 ? '' : ` in database ${db}`);

/**
 * Opens the editor for a version of a key, or for a new key.
 * @param {Version} seen
 * @param {AbortSignal} signal
 */
export function openEditor(seen, signal) {
  const isNew = seen.revision === 0;
  let { revision } = seen;
  const name = h('input', { id: 'key', class: 'data', value: toTyped(seen.key), readonly: !isNew, spellcheck: 'false', autocomplete: 'off', autocapitalize: 'off' });
  const draft = newDraft(seen.value);
  const ttl = h('input', { id: 'ttl', inputmode: 'numeric', autocomplete: 'off', placeholder: seen.ttlMS === -1 ? 'never' : 'as before; 0 for never' });
  const result = h('div', { id: 'conflict', class: 'stack' });
  const save = h('button', { id: 'save', class: 'primary' }, isNew ? 'Create' : 'Save');
  const dialog = openDialog(`${isNew ? 'New' : 'Edit'} key${where(seen.db)}`,
    h('label', {}, 'Key', name), draft.element, h('div', 'inline', h('label', {}, 'Expires after, in seconds', ttl), draft.form), result,
    h('div', 'buttons', h('button', { click: () => dialog.close() }, 'Cancel'), save));
  dialog.classList.add('wide');
  signal.addEventListener('abort', () => dialog.close());
  (isNew ? name : draft.area).focus();
  name.addEventListener('input', () => { // a conflict was about another key
    revision = 0;
    save.textContent = 'Create';
    fill(result);
  });

  /** @type {Bytes | undefined} the broken JSON that the user was warned of */
  let warned;

  async function submit() {
    const key = isNew ? fromTyped(name.value) : seen.key;
    const value = draft.bytes();
    const seconds = ttl.value.trim();
    const mistake = mistakeIn(key, isNew, value, seconds);
    if (mistake || value === null) return fill(result, notice('bad', mistake));
    const flaw = draft.wasJSON && value !== warned && flawInJSON(value);
    if (flaw) {
      warned = value;
      save.textContent = 'Save anyway';
      return fill(result, notice('warn', h('strong', {}, 'Not saved: the value was JSON, and now it is not. '), flaw));
    }
    const expiry = seconds === '' ? ['KEEPTTL'] : Number(seconds) > 0 ? ['EX', Number(seconds)] : [];
    if (await call(seen.db, ['SET', key, value, 'IFREV', revision, ...expiry]) !== null) {
      dialog.close();
      if (isNew) location.hash = link('keys', { db: inDatabase(seen.db), key, sep: current().params.sep });
      return undefined;
    }
    const theirs = await readAgain(seen.db, key);
    fill(result, conflict(revision, theirs, value));
    save.scrollIntoView({ block: 'nearest' });
    if (theirs.revision !== undefined) {
      ({ revision } = theirs);
      save.textContent = revision === 0 ? 'Create it again' : `Overwrite revision ${count(revision)}`;
    }
    return undefined;
  }
  // The second click of a double click must not confirm a conflict that the first has just found.
  save.addEventListener('click', (event) => event.detail < 2 && attempt(save, result, submit));
  dialog.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey) && !event.repeat) save.click();
  });
}

/**
 * @param {Bytes} key
 * @param {boolean} isNew
 * @param {Bytes | null} value
 * @param {string} seconds
 */
function mistakeIn(key, isNew, value, seconds) {
  if (isNew && key === '') return 'The key needs a name.';
  if (value === null) return 'Hex needs two digits, 0 to f, for each byte.';
  if (value.length > maxValueBytes) return `The console writes values of up to ${size(maxValueBytes)}.`;
  return /^\d{0,10}$/.test(seconds) ? '' : 'The time to live must be a whole number of seconds.';
}

/**
 * Returns the browser's complaint about a value that is no JSON, or ''.
 * @param {Bytes} value
 */
function flawInJSON(value) {
  try {
    JSON.parse(decode(value) || '');
    return '';
  } catch (error) {
    return explain(error);
  }
}

/**
 * Returns a field for a value, as text or as hex. Bytes that text would change stay hex. JSON on one
 * line is indented for the edit, and goes back to one line.
 * @param {Bytes} value
 */
function newDraft(value) {
  const area = h('textarea', { id: 'draft', class: 'data', rows: 8, spellcheck: 'false', autocapitalize: 'off' });
  const choice = h('select', { id: 'form' }, h('option', { value: 'text' }, 'Text'), h('option', { value: 'hex' }, 'Hex'));
  let isHex = !isText(value);
  const json = /^\s*[[{]/.test(value) ? indent(value) : null;
  const indented = !isHex && json !== null && !value.includes('\n') ? json : undefined;
  const bytes = () => {
    if (isHex) return fromHex(area.value);
    const typed = encode(area.value);
    if (typed === indented) return value;
    return indented !== undefined && indent(typed) !== null ? compact(typed) : typed;
  };
  /** @param {Bytes} b */
  const put = (b) => {
    area.value = isHex ? toHex(b) : decode(b) || '';
    choice.value = isHex ? 'hex' : 'text';
  };
  choice.addEventListener('change', () => {
    const b = bytes();
    const possible = b !== null && (!isHex || isText(b));
    choice.setCustomValidity(possible ? '' : 'These bytes are not plain text.');
    choice.reportValidity();
    if (possible) {
      isHex = !isHex;
      put(b);
    } else {
      choice.value = 'hex';
    }
  });
  put(indented || value);
  area.rows = Math.min(Math.max(area.value.split('\n').length, 8), 16);
  const element = h('label', {}, indented ? 'Value (indented here, and saved on one line)' : 'Value', area);
  return { element, wasJSON: json !== null, form: h('label', 'narrow', 'Edit as', choice), area, bytes };
}

/**
 * Runs a change once at a time, and says what is known if it fails.
 * @param {HTMLButtonElement} button
 * @param {HTMLElement} result
 * @param {() => Promise<unknown>} change
 * @param {boolean} checked whether the change is a compare-and-set
 */
async function attempt(button, result, change, checked = true) {
  if (button.ariaDisabled === 'true') return;
  button.ariaDisabled = 'true'; // a disabled button would lose the focus
  try {
    await change();
  } catch (error) {
    fill(result, notice('bad', h('strong', {}, uncertain(error) ? 'The change may or may not have been made. ' : 'Nothing was changed. '), explain(error),
      uncertain(error) && checked && ' It is safe to try again: if the first try was applied, the second shows a conflict.'));
  }
  button.ariaDisabled = 'false';
  refresh();
}

/**
 * Reads what has won a conflict. The result is empty if that cannot be shown.
 * @param {number} db
 * @param {Bytes} key
 * @returns {Promise<{value?: Bytes | null, revision?: number}>}
 */
async function readAgain(db, key) {
  try {
    const [value, revision] = await call(db, ['GETREV', key], maxValueBytes);
    return value === null || typeof value === 'string' ? { value, revision } : {};
  } catch {
    return {};
  }
}

/**
 * @param {number} expected
 * @param {{value?: Bytes | null, revision?: number}} theirs
 * @param {Bytes} mine
 */
function conflict(expected, { value, revision = 0 }, mine) {
  const what = expected === 0 ? 'This key exists already.' : `The key was ${value === null ? 'deleted' : 'written'} after revision ${count(expected)}.`;
  const head = notice('warn', h('strong', {}, 'Conflict: nothing was saved. '), what, value === mine && ' It has the same value as yours.');
  if (typeof value !== 'string' || value === mine) return head;
  return [head, h('div', 'diff', h('p', {}, h('span', 'theirs', `− stored now, revision ${count(revision)}`), h('span', 'mine', '+ yours')), h('pre', { tabindex: 0 }, difference(value, mine)))];
}

/**
 * Shows the lines from the first that differs to the last, with two lines around them.
 * @param {Bytes} theirs
 * @param {Bytes} mine
 */
function difference(theirs, mine) {
  const indented = [indent(theirs), indent(mine)];
  const asJSON = !indented.includes(null) && indented[0] !== indented[1];
  const [a, b] = [theirs, mine].map((value, i) => (asJSON ? String(indented[i]) : value).split('\n'));
  let head = 0;
  let tail = 0;
  while (head < Math.min(a.length, b.length) && a[head] === b[head]) head++;
  while (head + tail < Math.min(a.length, b.length) && a[a.length - 1 - tail] === b[b.length - 1 - tail]) tail++;
  /** @type {(kind: string, mark: string, part: Bytes[]) => import('./dom.js').Leaf} */
  const block = (kind, mark, part) => part.length > 0 && h('div', kind, show(part.map((line) => encode(mark) + line).join('\n'), true));
  return [
    block('', '  ', a.slice(Math.max(0, head - 2), head)), block('theirs', '− ', a.slice(head, a.length - tail)),
    block('mine', '+ ', b.slice(head, b.length - tail)), block('', '  ', a.slice(a.length - tail, a.length - tail + 2)),
  ];
}

/**
 * Asks before a delete.
 * @param {{title: string, name: Bytes, warning: import('./dom.js').Leaf, checked: boolean}} question
 * @param {() => Promise<HTMLElement | false>} remove returns why nothing was deleted
 * @param {AbortSignal} signal
 */
function confirm({ title, name, warning, checked }, remove, signal) {
  const result = h('div');
  const button = h('button', { id: 'confirm', class: 'danger' }, 'Delete');
  const dialog = openDialog(title, h('p', 'data', show(name)), h('p', 'muted', warning, ' This cannot be undone.'), result,
    h('div', 'buttons', h('button', { click: () => dialog.close(), autofocus: true }, 'Cancel'), button));
  signal.addEventListener('abort', () => dialog.close());
  button.addEventListener('click', () => attempt(button, result, async () => {
    const refusal = await remove();
    if (!refusal) dialog.close();
    button.hidden = true;
    fill(result, refusal);
  }, checked));
}

/**
 * @param {Version} seen
 * @param {import('./collections.js').Kind | undefined} kind of a collection
 * @param {AbortSignal} signal
 */
export function confirmDelete({ db, key, revision }, kind, signal) {
  if (kind) { // a busy queue has a new revision before anybody can click
    const warning = `It is deleted with every ${kind.one} that it has at that moment.`;
    confirm({ title: `Delete this ${kind.name}${where(db)}`, name: key, warning, checked: false }, () => call(db, ['DEL', key]).then(() => false), signal);
    return;
  }
  confirm({ title: `Delete this key${where(db)}`, name: key, warning: `It is deleted only if it still has revision ${count(revision)}.`, checked: true },
    async () => await call(db, ['DELEX', key, 'IFREV', revision]) === 0
      && notice('warn', h('strong', {}, 'Conflict: nothing was deleted. '), `The key was written or deleted after revision ${count(revision)}.`), signal);
}

const countedKeys = 1000;

/**
 * @param {number} db
 * @param {Bytes} prefix
 * @param {AbortSignal} signal
 */
export function confirmDeleteFolder(db, prefix, signal) {
  const found = h('strong');
  call(db, ['RANGE', prefix, 'COUNT', countedKeys, 'NOVALUES'], 1).then(([, more, keys]) => fill(found, `${more ? 'More than ' : ''}${plural(keys.length, 'key')} now. `), () => {}); // the count is a help only
  const warning = h('span', {}, found, 'Every key that begins like this is deleted, also one that is written meanwhile.');
  confirm({ title: `Delete all keys with this prefix${where(db)}`, name: prefix, warning, checked: false }, () => call(db, ['DELPREFIX', prefix]).then(() => false), signal);
}
