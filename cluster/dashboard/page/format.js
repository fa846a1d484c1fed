// Formats figures; "-" if unknown.

const NONE = "-";
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

// An amount. A revision stays without separators, because people copy it into commands.
export function count(value) {
  return value === null || value === undefined ? NONE : value.toLocaleString("en").replaceAll(",", "\u202f");
}

// Rounds as Python does: an exact half goes to the even digit.
function fixed(value, decimals) {
  const isHalf = (value * 2 ** (decimals + 1)) % 2 === 1;
  const goesDown = isHalf && Math.floor(value * 10 ** decimals) % 2 === 0;
  return (goesDown ? value - 10 ** -(decimals + 1) : value).toFixed(decimals);
}

// A measured time with three digits, as `format_measured` writes it in the terminal: 4.2 ms, 231 ms, 3.54 s, 31.2 s, 5m12s.
export function measured(value) {
  if (value === null || value === undefined) return NONE;
  if (value < 999.5) return `${fixed(value, value > 0 && value < 9.95 ? 1 : 0)} ms`;
  const seconds = value / 1000;
  return seconds < 99.95 ? `${fixed(seconds, seconds < 9.995 ? 2 : 1)} s` : duration(1000 * fixed(seconds, 0));
}

// An age in at most two units, as `format_duration` writes it in the terminal: 8 ms, 12s, 4m12s, 3h05m, 2d4h.
export function duration(value) {
  if (value === null || value === undefined) return NONE;
  if (value < 1000) return `${fixed(value, 0)} ms`;
  const [seconds, minutes, hours, days] = [1, 60, 3600, 86400].map((unit) => Math.floor(value / 1000 / unit));
  const rest = (amount) => String(amount % 60).padStart(2, "0");
  if (days) return `${days}d${hours % 24}h`;
  if (hours) return `${hours}h${rest(minutes)}m`;
  return minutes ? `${minutes}m${rest(seconds)}s` : `${seconds}s`;
}

// The total time without a leader, as in `conclave status`: 0.35 s.
export const totalSeconds = (value) => `${fixed(value / 1000, 2)} s`;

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
