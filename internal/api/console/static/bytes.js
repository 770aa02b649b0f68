// Keys and values are bytes. Here they are strings with one character, U+0000 to U+00FF, for each.

import { h } from './dom.js';

/** @typedef {string} Bytes */

const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * @param {string} text
 * @returns {Bytes}
 */
export function encode(text) {
  return Array.from(new TextEncoder().encode(text), (b) => String.fromCharCode(b)).join('');
}

/**
 * Returns the text that bytes stand for, or null if they are not UTF-8.
 * @param {Bytes} bytes
 */
export function decode(bytes) {
  try {
    return strict.decode(Uint8Array.from(bytes, (c) => c.charCodeAt(0)));
  } catch {
    return null;
  }
}

// A run of printable ASCII, something that may be one character of UTF-8, or any other byte.
const piece = /[ -~]+|[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g;
// Characters that cannot be seen, or that change how their neighbours look.
const unseen = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

/**
 * Splits bytes into text, and runs of bytes that must be written as \xNN.
 * @param {Bytes} bytes
 * @param {string} plain control characters that count as text
 */
function split(bytes, plain) {
  /** @type {{text: string, escaped: boolean}[]} */
  const parts = [];
  for (const part of bytes.match(piece) || []) {
    const decoded = part.charCodeAt(0) < 0x80 ? part : decode(part);
    const escaped = decoded === null || unseen.test(decoded) && !plain.includes(decoded);
    const text = escaped ? Array.from(part, (c) => `\\x${hex(c)}`).join('') : String(decoded);
    const last = parts[parts.length - 1];
    if (last && last.escaped === escaped) {
      last.text += text;
    } else {
      parts.push({ text, escaped });
    }
  }
  return parts;
}

/** @param {string} byte */
function hex(byte) {
  return byte.charCodeAt(0).toString(16).padStart(2, '0');
}

/**
 * Shows bytes as text. Escapes are marked, so they differ from a backslash in the data.
 * @param {Bytes} bytes
 * @param {boolean} lines whether line feeds and tabs are text
 */
export function show(bytes, lines = false) {
  if (bytes === '') return h('span', 'faint', '(empty)');
  return h('bdi', {}, split(bytes, lines ? '\n\t' : '').map((p) => (p.escaped ? h('span', 'escape', p.text) : p.text)));
}

/**
 * Returns what a person would type for these bytes; see fromTyped.
 * @param {Bytes} bytes
 */
export function toTyped(bytes) {
  return split(bytes, '').map((p) => (p.escaped ? p.text : p.text.replace(/\\/g, '\\\\'))).join('');
}

/**
 * Reads a key from a field, in which \xNN is a byte and \\ a backslash.
 * @param {string} text
 * @returns {Bytes}
 */
export function fromTyped(text) {
  return encode(text).replace(/\\(?:\\|x([0-9a-fA-F]{2}))/g, (_, digits) => (digits ? String.fromCharCode(parseInt(digits, 16)) : '\\'));
}

/**
 * Reports whether a text area returns these bytes unchanged. It would drop a carriage return.
 * @param {Bytes} bytes
 */
export function isText(bytes) {
  const text = decode(bytes);
  return text !== null && !/[^\P{Cc}\n\t]/u.test(text);
}

/** @param {Bytes} bytes */
export function toHex(bytes) {
  return Array.from(bytes, (c, i) => hex(c) + (i % 16 === 15 ? '\n' : ' ')).join('').trimEnd();
}

/**
 * Reads pairs of hex digits, or returns null.
 * @param {string} text
 */
export function fromHex(text) {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 === 1 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/**
 * Returns lines of offset, hex digits and ASCII.
 * @param {Bytes} bytes
 */
export function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.slice(at, at + 16);
    lines.push(`${at.toString(16).padStart(6, '0')}  ${toHex(row).padEnd(47)}  ${row.replace(/[^ -~]/g, '.')}`);
  }
  return lines.join('\n');
}

// Deeper levels are not indented further, so the result cannot be much longer than the value.
const maxIndent = 16;

/**
 * Indents JSON, or returns null if the bytes are no JSON. It copies the tokens: JSON.stringify
 * would round large numbers, and drop repeated names.
 * @param {Bytes} bytes
 * @returns {Bytes | null}
 */
export function indent(bytes) {
  try {
    JSON.parse(decode(bytes) || '');
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.min(depth, maxIndent))}`;
  return bytes.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[ \t\r\n]+/g, (token) => {
    if (token === '{' || token === '[') {
      depth++;
      return token + line();
    }
    if (token === '}' || token === ']') {
      depth--;
      return line() + token;
    }
    if (token === ',') return token + line();
    if (token === ':') return ': ';
    return token.startsWith('"') ? token : token.replace(/\s/g, '');
  });
}

/**
 * Removes the white space between the tokens of JSON.
 * @param {Bytes} json
 */
export const compact = (json) => json.replace(/("(?:[^"\\]|\\.)*")|[ \t\r\n]+/g, '$1');

// Longer JSON gets no colours, because each token is an element.
const maxColouredBytes = 65536;

/**
 * Shows JSON, or its beginning, in colours.
 * @param {Bytes} json
 */
export function showJSON(json) {
  if (json.length > maxColouredBytes) return show(json, true);
  const tokens = json.matchAll(/("(?:[^"\\]|\\.)*"?)(\s*:)?|[\w.+-]+|[^"\w.+-]+/g);
  return h('span', 'json', Array.from(tokens, ([token, string, colon]) => {
    if (string) return [h('span', colon ? 'name' : 'string', show(string)), colon];
    return /^[\w.+-]/.test(token) ? h('span', 'literal', token) : token;
  }));
}
