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

// The characters, or null if the bytes are not valid UTF-8.
export function decoded(binary) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytesOf(binary));
  } catch {
    return null;
  }
}

// The text, or null if the bytes are not valid text.
export const asText = (binary) => (/[\u0000-\u0008\u000e-\u001f]/.test(binary) ? null : decoded(binary));

export const hex = (byte) => byte.toString(16).padStart(2, "0");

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
