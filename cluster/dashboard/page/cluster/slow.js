// The dialog for `conclave slow`, with the faults that the supervisor permits for a node or a service.

import { confirm } from "../dialog.js";
import { make } from "../dom.js";

// [action, label, parameter, the parameter's value for 1 in the field, attributes of the field]
const FIELDS = [
  ["slow.disk", "Disk: extra time for each sync, in ms", "fsync_ms", 1, { min: 0, placeholder: "for example 200" }],
  ["slow.cpu", "CPU: limit, in % of one core", "cpu", 0.01, { min: 1, max: 99, placeholder: "for example 20" }],
  ["slow.clock", "Clock: speed, 1 is normal", "clock_rate", 1, { min: 0.1, max: 10, placeholder: "for example 0.5" }],
  ["slow.clock", "Clock: offset, in s", "clock_ms", 1000, { placeholder: "for example -5" }],
];

export const maySlow = (permitted) => FIELDS.some(([action]) => permitted[action]);

// Resolves to the parameters of `slow`; null = the user has canceled.
export async function askSlow(name, permitted) {
  const fields = FIELDS.filter(([action]) => permitted[action]).map(([, label, parameter, unit, attributes]) => {
    const input = make("input", { type: "number", step: "any", ...attributes });
    return { parameter, unit, input, element: make("label.field", {}, label, input) };
  });
  const note = make("p.note", {}, "Empty fields change nothing. The faults last until you heal them.");
  if (!(await confirm(`Slow ${name}`, "Slow", note, ...fields.map(({ element }) => element)))) return null;
  return Object.fromEntries(fields.filter(({ input }) => input.value).map(({ parameter, unit, input }) => [parameter, unit * input.valueAsNumber]));
}
