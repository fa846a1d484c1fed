// Formats figures; "-" if unknown.

const NONE = "-";
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export function count(value) {
  return value === null || value === undefined ? NONE : value.toLocaleString("en").replaceAll(",", "\u202f");
}

export function milliseconds(value) {
  if (value === null || value === undefined) return NONE;
  if (value >= 10000) return duration(value);
  return `${value < 10 ? value.toFixed(1) : Math.round(value)} ms`;
}

// A measured time with three digits, as in the reports of the command line: 231 ms, 3.54 s, 31.2 s.
export function measured(value) {
  if (value < 999.5) return value ? milliseconds(value) : "0 ms";
  return value < 99950 ? `${(value / 1000).toFixed(value < 9995 ? 2 : 1)} s` : duration(value);
}

// 72 s, 5 min, 3 h, 2 d: the largest unit with a number above one.
export function duration(value) {
  if (value === null || value === undefined) return NONE;
  const seconds = value / 1000;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} d`;
}

export function bytes(value) {
  if (value === null || value === undefined) return NONE;
  const unit = value ? Math.min(UNITS.length - 1, Math.floor(Math.log2(value) / 10)) : 0;
  const amount = value / 1024 ** unit;
  return `${amount < 10 && unit ? amount.toFixed(1) : Math.round(amount)} ${UNITS[unit]}`;
}

export function percent(value) {
  return value === null || value === undefined ? NONE : `${Math.round(value)} %`;
}

// A lease's ID, given in decimal, as etcdctl prints it.
export function leaseId(decimal) {
  const id = BigInt(decimal);
  return id < 0 ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

// Local time, in the same format everywhere: 14:03:59.120, without milliseconds, and with the date.
export const clock = (time) => `${clockSeconds(time)}.${String(new Date(time).getMilliseconds()).padStart(3, "0")}`;
export const clockSeconds = (time) => new Date(time).toLocaleTimeString("en-GB");
export const dateAndClock = (time) => `${new Date(time).toLocaleDateString("sv")} ${clockSeconds(time)}`;

// Time since the beginning of a run: 12.345 s.
export const sinceBegin = (value) => `${(value / 1000).toFixed(3)} s`;

// A log with local times at the beginnings of its lines.
export const localLog = (text) => text.replace(/^\d{4}-\d\d-\d\dT[\d:.]+Z/gm, clock);

// From each member's name to one of at most `charsMax` characters, which still differs from the others.
// The domain goes first: ip-10-0-1-21.ec2.internal becomes ip-10-0-1-21.
export function shortNames(names, charsMax) {
  const areDistinct = (words) => new Set(words).size === words.length;
  const hasLong = names.some((name) => name.length > charsMax);
  const hosts = names.map((name) => (hasLong && !/^[\d.]+$/.test(name) ? name.split(".")[0] : name));
  const whole = areDistinct(hosts) ? hosts : names;
  const sharedWith = (name) => Math.max(0, ...whole.filter((other) => other !== name).map((other) => [...name].findIndex((letter, at) => letter !== other[at])));
  const cuts = [
    (name) => `…${name.slice(-charsMax).replace(/^.[^-._]*[-._](?=.{4})|^./, "")}`,
    (name) => `${name.slice(0, charsMax - 1)}…`,
    (name) => `…${name.slice(Math.max(0, sharedWith(name) - 4)).slice(0, charsMax - 2)}…`,
    (name, at) => `${name.slice(0, charsMax - 4)}…#${at + 1}`,
  ];
  const short = cuts.map((cut) => whole.map((name, at) => (name.length > charsMax ? cut(name, at) : name))).find(areDistinct);
  return new Map(names.map((name, at) => [name, short[at]]));
}

// A function that shortens the names of a status's nodes, and leaves other names as they are.
export function namesOf({ nodes }, charsMax = 16) {
  const short = shortNames(nodes.map((node) => node.name), charsMax);
  return (name) => short.get(name) ?? name;
}
