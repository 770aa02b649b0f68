// Builds and updates the document. Strings become text nodes, and never markup.

/** @typedef {Node | string | number | null | undefined | false} Leaf */
/** @typedef {Leaf | Array<Leaf | Array<Leaf | Leaf[]>>} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: any) => unknown)>} Attributes */

/**
 * Returns an HTML element. An attribute that is a function listens to the event of that name.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Attributes} attributes a string is the class
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return dress(document.createElement(tag), attributes, children);
}

/**
 * Returns an SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes, ...children) {
  return dress(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element
 * @param {string | Attributes} attributes
 * @param {Child[]} children
 */
function dress(element, attributes, children) {
  for (const [name, value] of Object.entries(typeof attributes === 'string' ? { class: attributes } : attributes)) {
    if (typeof value === 'function') {
      element.addEventListener(name, value);
    } else if (value !== undefined && value !== false) {
      element.setAttribute(name, value === true ? '' : String(value));
    }
  }
  for (const node of nodes(children)) element.append(node); // they may be too many for one call
  return element;
}

/**
 * @param {Child[]} children
 * @returns {Node[]}
 */
function nodes(children) {
  return children.flat(3).flatMap((child) => {
    if (child === null || child === undefined || child === false) return [];
    return [child instanceof Node ? child : document.createTextNode(String(child))];
  });
}

/**
 * Replaces the content of an element.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function fill(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * Gives an element this content by changing only what differs, so that the focus, a selection and
 * a click that has begun survive. Elements keep the listeners that they had: the content may have
 * links, but no listeners that depend on the data.
 * @param {Node} parent
 * @param {Child[]} children
 */
export function patch(parent, ...children) {
  const wanted = nodes(children);
  wanted.forEach((next, i) => {
    const now = parent.childNodes[i];
    if (!now) {
      parent.appendChild(next);
    } else if (now.nodeName !== next.nodeName) {
      parent.replaceChild(next, now);
    } else if (now instanceof Element && next instanceof Element) {
      for (const name of now.getAttributeNames()) {
        if (!next.hasAttribute(name)) now.removeAttribute(name);
      }
      for (const { name, value } of next.attributes) {
        if (now.getAttribute(name) !== value) now.setAttribute(name, value);
      }
      patch(now, Array.from(next.childNodes));
    } else if (now.nodeValue !== next.nodeValue) {
      now.nodeValue = next.nodeValue;
    }
  });
  while (parent.childNodes.length > wanted.length) parent.childNodes[wanted.length].remove();
}

/**
 * Returns a table that scrolls sideways by itself. A heading that begins with # is that of numbers,
 * and one that begins with * takes the room that the others leave.
 * @param {string[]} headings
 * @param {Child[][]} rows
 */
export function table(headings, rows) {
  const kinds = headings.map((text) => ({ '#': 'number', '*': 'wide' }[text[0]]));
  return h('div', { class: 'scroll', tabindex: 0 }, h('table', {},
    h('thead', {}, h('tr', {}, headings.map((text, i) => h('th', { class: kinds[i], scope: 'col' }, text.replace(/^[#*]/, ''))))),
    h('tbody', {}, rows.map((row) => h('tr', {}, row.map((cell, i) => h('td', { class: kinds[i] }, cell)))))));
}

/**
 * Returns a list of names and values. It leaves out the rows that are false.
 * @param {Array<[string, Child] | false>} rows
 */
export function facts(rows) {
  return h('dl', 'facts', rows.map((row) => row && h('div', {}, h('dt', {}, row[0]), h('dd', {}, row[1]))));
}

/** @typedef {'good' | 'warn' | 'bad' | 'idle'} Tone */

/**
 * Returns a message in a box.
 * @param {Tone} tone
 * @param {Child[]} children
 */
export function notice(tone, ...children) {
  return h('div', { class: `notice ${tone}`, role: tone === 'bad' ? 'alert' : 'status' }, ...children);
}

/**
 * Returns the sign for a state. Each tone has its own shape, so that it needs no colour.
 * @param {Tone} tone
 */
export function sign(tone) {
  return h('span', { class: `sign ${tone}`, 'aria-hidden': 'true' });
}

/**
 * Opens a dialog, which leaves the document when it is closed.
 * @param {string} title
 * @param {Child[]} children
 */
export function openDialog(title, ...children) {
  const dialog = h('dialog', { 'aria-labelledby': 'dialog-title' }, h('h2', { id: 'dialog-title' }, title), ...children);
  dialog.addEventListener('close', () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/**
 * Returns a button that copies a text.
 * @param {string} id
 * @param {string} label
 * @param {() => string} text
 */
export function copyButton(id, label, text) {
  /** @param {ClipboardEvent} event */
  const put = (event) => {
    event.preventDefault();
    if (event.clipboardData) event.clipboardData.setData('text/plain', text());
  };
  const click = () => { // navigator.clipboard is missing on a page without TLS
    document.addEventListener('copy', put);
    button.textContent = document.execCommand('copy') ? 'Copied' : 'Not copied';
    document.removeEventListener('copy', put);
    setTimeout(() => fill(button, label), 1500);
  };
  const button = h('button', { id, class: 'quiet', click }, label);
  return button;
}
