// Notations in which the user reads and types bytes. In each, `parse(format(bytes))` returns the same bytes.

import { asText, decoded, fromText, hex } from "./binary.js";

const NAME_MAX = 300;
const EXCERPT = 120;
const INVISIBLE = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]/gu; // or they change the order of others
const NOT_ASCII = /[^ -~]/g;
const LOOSE_SPACE = /^ | $|(?<= ) /g; // a browser would not show it

const escaped = (bytes) => Array.from(bytes, (byte) => `\\x${hex(byte.charCodeAt(0))}`).join("");
const byteOf = (digits) => String.fromCharCode(parseInt(digits, 16));

// Text that is not normalized looks like other text, so it counts as bytes.
function escapeLine(binary) {
  const doubled = binary.replaceAll("\\", "\\\\");
  const text = decoded(doubled);
  if (text === null || text !== text.normalize()) return doubled.replace(NOT_ASCII, escaped);
  return text.replace(INVISIBLE, (character) => escaped(fromText(character)));
}

// The name of a key in one line: \\ is a backslash, and \xNN a byte that is not visible text.
export const shown = (binary) => escapeLine(binary).replace(LOOSE_SPACE, escaped);

// The bytes of a text with escapes. Throws an error with a message for the user.
export function unescaped(text) {
  return fromText(text).replace(/\\(?:\\|x([0-9a-fA-F]{2}))?/g, (escape, digits) => {
    if (escape === "\\") throw new Error("A backslash begins an escape: type \\\\ for a backslash, or \\x and two hexadecimal digits for a byte.");
    return digits ? byteOf(digits) : "\\";
  });
}

function fromHex(text) {
  const groups = text.split(/\s+/);
  if (groups.some((group) => group.length % 2 || /[^0-9a-f]/i.test(group))) throw new Error("Each byte needs two hexadecimal digits, such as 00 or ff.");
  return groups.join("").replace(/../g, byteOf);
}

// The notations of a value in the editor. `format` returns null for bytes that a notation cannot hold: a
// browser turns CR and CR LF into LF.
export const NOTATIONS = {
  Text: { format: (binary) => (binary.includes("\r") ? null : asText(binary)), parse: fromText, help: "" },
  Escaped: { format: (binary) => binary.split("\n").map(escapeLine).join("\n"), parse: unescaped, help: "\\xNN is a byte, \\\\ a backslash, and a line break LF." },
  Hex: { format: (binary) => Array.from(binary, (byte) => hex(byte.charCodeAt(0))).join(" "), parse: fromHex, help: "Each byte has two digits. Spaces are ignored." },
};

// A key for a list or a message.
export const shortName = (binary) => shortened(binary, NAME_MAX, shown);

// The beginning of a value.
export const excerpt = (binary) => shortened(binary, EXCERPT, (part) => asText(part) ?? escapeLine(part));

function shortened(binary, limit, format) {
  if (binary.length <= limit) return format(binary);
  return `${format(binary.slice(0, limit).replace(/[\xc0-\xff][\x80-\xbf]*$/, ""))}…`; // whole characters
}
