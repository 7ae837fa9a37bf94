// Converts between region bounds and the keys that users write, and finds a key's region. Bytes are hexadecimal strings,
// which sort as the bytes do.

const hex = bytes => [...bytes].map(byte => byte.toString(16).padStart(2, '0')).join('');
const utf8 = string => hex(new TextEncoder().encode(string));
const escaped = bytes => bytes.replace(/../g, '\\x$&');

/** The memcomparable encoding: groups of eight bytes, each followed by 0xff less the number of its padding bytes. */
function encode(key) {
  let encoded = '';
  for (let at = 0; at <= key.length; at += 16) {
    const group = key.slice(at, at + 16);
    encoded += group.padEnd(16, '0') + hex([0xf7 + group.length / 2]);
  }
  return encoded;
}

/** The key that a bound encodes. A bound between raw keys may be no encoding, and is then the key itself. */
function decode(bound) {
  const key = (bound.match(/.{18}/g) ?? []).map(group => group.slice(0, 2 * (parseInt(group.slice(16), 16) - 0xf7))).join('');
  return encode(key) === bound ? key : bound;
}

/** A key as text. Invisible characters and bytes that are not UTF-8 become `\xNN`, and a backslash is doubled. */
const keyText = key => key.replace(/[cd].[89ab].|e.(?:[89ab].){2}|f.(?:[89ab].){3}|../g, bytes => {
  const character = new TextDecoder().decode(Uint8Array.from(bytes.match(/../g), pair => parseInt(pair, 16)));
  if (character === '\\') return '\\\\';
  return utf8(character) === bytes && /^[ \P{Z}]$/u.test(character) && !/\p{C}/u.test(character) ? character : escaped(bytes);
});

/** The inverse of `keyText`. Any other backslash stands for itself. */
const parseKey = typed => typed.split(/(\\\\|\\x[0-9a-fA-F]{2})/).map((part, at) =>
  at % 2 === 0 ? utf8(part) : part === '\\\\' ? '5c' : part.slice(2).toLowerCase()).join('');

/** The four bytes that all keys in a keyspace's region start with: `r` or `x`, and the keyspace's id. */
const prefixOf = region => region.keyspace ? region.start_key.slice(0, 8) : '';
const kindOf = region => prefixOf(region).startsWith(utf8('r')) ? 'raw' : 'transactional';

/** A region's start and end in the user's keys, without the keyspace's prefix. */
function boundTexts(region) {
  const prefix = prefixOf(region);
  const bound = (key, open) => key.startsWith(prefix) && key !== prefix ? `"${keyText(key.slice(prefix.length))}"` : open;
  return [`from ${bound(decode(region.start_key), 'the start')}`, `to ${bound(decode(region.end_key), 'the end')}`];
}
/** A region's keyspace and kind of keys, if it has a keyspace, and then its bounds. */
const rangeTexts = region => [...(region.keyspace ? [`${region.keyspace}, ${kindOf(region)}`] : []), ...boundTexts(region)];
const rangeText = region => rangeTexts(region).join(' ');

/** A sampled key as its user wrote it, after the name of its keyspace. */
function sampleText({ key, isTruncated }, regions) {
  const region = regionOf(regions, key) ?? {};
  return `${region.keyspace ? `${region.keyspace} ` : ''}"${keyText(decode(key).slice(prefixOf(region).length))}${isTruncated ? '…' : ''}"`;
}

/** Omits the middle of a long text, because neighbouring keys often differ only at their ends. */
function shortened(text, length) {
  const characters = [...text], head = Math.floor(length / 2);
  return characters.length <= length ? text : [...characters.slice(0, head), '…', ...characters.slice(head + 1 - length)].join('');
}

/** A binary search for the number of leading items that pass the test. */
function countWhile(items, test) {
  let low = 0, high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (test(items[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}

const holds = (region, stored) => region.start_key <= stored && (!region.end_key || stored < region.end_key);

function regionOf(regions, stored) {
  const region = regions[countWhile(regions, region => region.start_key <= stored) - 1];
  return region && holds(region, stored) ? region : undefined;
}

/** The regions that the typed text can mean, each with its reasons. `keyspace` is empty for the keys of API V1. */
function search(regions, typed, keyspace) {
  const key = parseKey(typed), found = new Map();
  const add = (region, reason) => region && found.set(region.id, [...found.get(region.id) ?? [], reason]);
  add(regions.find(region => String(region.id) === typed.trim()), 'region id');
  for (const kind of ['transactional', 'raw']) {
    // Only the raw keys of API V1 are compared with bounds as they are.
    const isMatch = keyspace
      ? region => region.keyspace === keyspace && kindOf(region) === kind && holds(region, encode(prefixOf(region) + key))
      : region => holds(region, kind === 'raw' ? key : encode(key));
    add(regions.find(isMatch), `${kind} key`);
  }
  return [...found];
}

