// Keys and values are bytes, not always text. In this program they are strings with one character per
// byte, which sort in etcd's order.

export const fromBase64 = (text) => atob(text ?? "");
export const toBase64 = (binary) => btoa(binary);

export function fromText(text) {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

function bytesOf(binary) {
  return Uint8Array.from(binary, (character) => character.charCodeAt(0));
}

// The text, or null if the bytes are not valid text.
export function asText(binary) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytesOf(binary));
    return /[\u0000-\u0008\u000e-\u001f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

// Characters that cannot be seen, or that change the order of others.
const UNSEEN = /^ | $|[^\S ]|[\u007f-\u009f\u061c\u200b\u200e\u200f\u202a-\u202e\u2060-\u2069\ufeff]/g;
const NO_ASCII = /[^ -~]/g;
const EXCERPT = 120;
const NAME_MAX = 300;

// A key in one line. Bytes that are not text and characters that cannot be seen are escaped.
export function shown(binary) {
  return asText(binary)?.replace(UNSEEN, (character) => escaped(fromText(character))) ?? binary.replace(NO_ASCII, escaped);
}

// A key for a list or a message.
export const shortName = (binary) => shortened(binary, NAME_MAX, shown);

// The beginning of a value.
export const excerpt = (binary) => shortened(binary, EXCERPT, (part) => asText(part) ?? part.replace(NO_ASCII, escaped));

function shortened(binary, limit, format) {
  if (binary.length <= limit) return format(binary);
  return `${format(binary.slice(0, limit).replace(/[\xc0-\xff][\x80-\xbf]*$/, ""))}…`; // whole characters
}

const escaped = (bytes) => Array.from(bytes, (byte) => `\\x${hex(byte.charCodeAt(0))}`).join("");
const hex = (byte) => byte.toString(16).padStart(2, "0");

// 16 bytes a line: offset, hexadecimal, characters.
export function asHex(binary) {
  const lines = [];
  for (let at = 0; at < binary.length; at += 16) {
    const part = binary.slice(at, at + 16);
    const codes = [...part].map((character) => hex(character.charCodeAt(0))).join(" ");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${codes.padEnd(48)} ${part.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

// The first key after all keys with a prefix; "\0" = there is none.
export function endOf(prefix) {
  for (let at = prefix.length - 1; at >= 0; at--) {
    const byte = prefix.charCodeAt(at);
    if (byte < 255) return prefix.slice(0, at) + String.fromCharCode(byte + 1);
  }
  return "\0";
}
