// What the pages share: this one and the playground's.

const $ = id => document.getElementById(id);

/** An element with these properties and children; text stays text, whatever is in it. */
function el(name, properties = {}, ...children) {
  const element = Object.assign(document.createElement(name), properties);
  element.append(...children);
  return element;
}

/** A key of a region's range, which comes as hexadecimal digits, as people read it: without the encoding that keeps keys in order, and without what repeats. */
function key(digits) {
  let bytes = (digits.match(/../g) ?? []).map(pair => parseInt(pair, 16));
  const groups = Array.from({ length: bytes.length / 9 }, (_, at) => bytes.slice(at * 9, at * 9 + 9));
  const padding = groups.map(group => 255 - group[8]);
  if (groups.length && bytes.length % 9 === 0 && padding.every((pad, at) => at < groups.length - 1 ? pad === 0 : pad > 0 && pad <= 8)) {
    bytes = groups.flatMap((group, at) => group.slice(0, 8 - padding[at]));
  }
  const text = bytes.map(byte => byte >= 32 && byte < 127 && byte !== 92 ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`).join('');
  return shorten(text);
}

/** Bytes that repeat are told once. */
const shorten = text => text.replace(/(\\x..)\1+/g, '$1…');

/** In the design track a client is a node of the network: client n has the id `FIRST_CLIENT + n`. */
const FIRST_CLIENT = 1_000_000;
const isClient = node => node >= FIRST_CLIENT;
/** Whether the run is one Raft group outside of any store, as in the design track. Its members are nodes. */
let isBareGroup = false;
/** The lanes that are named by their events, such as those of transactions. */
const laneNames = new Map();
const nodeName = node => laneNames.get(node) ?? (isClient(node) ? `client ${node - FIRST_CLIENT}` : `${isBareGroup ? 'node' : 'store'} ${node}`);
