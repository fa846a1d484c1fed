// The field that searches keys, opens one, or limits the list to a prefix.
//
// The list shows names without their folders, so a typed name is first looked up in the folders in view.

import { make, write } from "../dom.js";
import { reasonOf } from "../session.js";
import { shown, unescaped } from "./notation.js";

const TYPING_MS = 200;
const FOLDERS_MAX = 20; // open folders in which a name is looked up

export function makeFinder(keyspace, list, choose, ...controls) {
  const field = make("input", { type: "search", size: 40, spellcheck: "false", autocapitalize: "off", placeholder: "a part of a name, a key, or a prefix/", "aria-label": "A key, a part of its name, or a prefix that ends in /", oninput: search });
  const problem = make("p.problem", { role: "alert" });
  let typing = 0;
  let turn = Promise.resolve(); // a name waits for the prefix that was entered before it

  function inTurn(action) {
    const text = field.value;
    clearTimeout(typing);
    turn = turn.then(() => (write(problem, ""), action(unescaped(text), text))).catch((error) => write(problem, reasonOf(error)));
  }

  function search() {
    clearTimeout(typing);
    typing = setTimeout(() => inTurn(list.search), TYPING_MS);
  }

  async function go(name, text) {
    if (!name) return list.browse("");
    const isPrefix = text.endsWith("/"); // a key that ends in a slash is typed with \x2f
    const path = await resolve(name, isPrefix);
    if (isPrefix) {
      list.browse(path);
      if (field.value === text && path !== name) field.value = shown(path);
      if (await keyspace.has(path)) choose(path);
    } else {
      list.search(path.startsWith(list.root()) ? name : "");
      choose(path);
    }
  }

  // The first meaning of a name that exists, or else that of a new key. A name without a slash never leaves
  // the prefix.
  async function resolve(name, isPrefix) {
    const inFolders = [list.root(), ...list.openFolders().slice(0, FOLDERS_MAX)].map((folder) => folder + name);
    const meanings = new Set([list.fullName(name), ...inFolders, ...(name.includes("/") ? [name] : [])]);
    for (const path of meanings.size > 1 ? meanings : []) {
      if (await keyspace.has(path, isPrefix)) return path;
    }
    return list.fullName(name);
  }

  const form = make("form.filter", { onsubmit: (event) => (event.preventDefault(), inTurn(go)) }, field, make("button", {}, "Go"), controls);
  return { element: make("div", {}, form, problem), close: () => clearTimeout(typing) };
}
