// Numbers, sizes and times, for people.

const grouped = new Intl.NumberFormat('en-US');
const compact = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });

/** @param {number} n */
export const count = (n) => grouped.format(Math.round(n));

/** @param {number} n */
export const short = (n) => compact.format(n);

/**
 * @param {number} n
 * @param {string} one
 */
export const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  const n = bytes / 1024 ** power;
  return `${n.toFixed(power > 0 && n < 10 ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** @param {number} us */
export function latency(us) {
  const ms = us / 1000;
  if (ms >= 1000) return `${(ms / 1000).toFixed(2)} s`;
  return `${ms.toFixed(ms < 10 ? 2 : Number(ms < 100))} ms`;
}

/** @param {number} ms */
export function duration(ms) {
  const s = Math.max(0, Math.round(ms / 1000));
  /** @type {(large: number, name: string, small: number, next: string) => string} */
  const two = (large, name, small, next) => {
    const rest = Math.floor(s % large / small);
    return `${count(Math.floor(s / large))} ${name}${rest ? ` ${rest} ${next}` : ''}`;
  };
  if (s < 60) return `${s} s`;
  if (s < 3600) return two(60, 'min', 1, 's');
  return s < 86400 ? two(3600, 'h', 60, 'min') : two(86400, 'd', 3600, 'h');
}

/**
 * Returns a duration in its largest unit.
 * @param {number} ms
 */
export const roughly = (ms) => duration(ms).split(' ').slice(0, 2).join(' ');

/** @param {number} ms from now; negative for the past */
export const relative = (ms) => (ms >= 1000 ? `in ${duration(ms)}` : `${duration(-ms)} ago`);

/**
 * Returns the date and the time in the browser's zone.
 * @param {number} ms since 1970
 */
export const moment = (ms) => new Date(ms).toLocaleString('sv');

/**
 * Returns the time of day in the browser's zone.
 * @param {number} ms since 1970
 */
export const clock = (ms) => new Date(ms).toTimeString().slice(0, 8);

/** @param {string[]} names */
export function list(names, word = 'and') {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} ${word} ${names[names.length - 1]}`;
}

/**
 * Makes a sentence of a node's message.
 * @param {string} text
 */
export function sentence(text) {
  const plain = text.replace(/^(ERR|NOPERM|TRYAGAIN|CLUSTERDOWN|UNKNOWN|WRONGTYPE|cluster:|is impaired:) /, '').replace(/^has /, 'it has ').trim();
  return plain.replace(/^[a-z](?=[a-z]*[ :,])/, (c) => c.toUpperCase()).replace(/\.?$/, '.');
}
