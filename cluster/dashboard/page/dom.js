// Creates and updates elements. Text from keys, logs and events never becomes markup: nothing here
// accepts HTML.

// make("td.figure", { title: "…" }, "12", child): classes follow the tag. Attributes that begin with
// "on" are event listeners. null, undefined and false omit an attribute or a child.
export function make(kind, attributes = {}, ...children) {
  const [tag, ...classes] = kind.split(".");
  return fill(document.createElement(tag), classes, attributes, children);
}

// The same for SVG.
export function draw(kind, attributes = {}, ...children) {
  const [tag, ...classes] = kind.split(".");
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  return fill(element, classes, attributes, children);
}

function fill(element, classes, attributes, children) {
  if (classes.length) element.classList.add(...classes);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== null && value !== undefined && value !== false) {
      element.setAttribute(name, value);
    }
  }
  element.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

// Set an element's text only if it differs, so that selections and the position of a screen reader are
// kept.
export function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// The same for a sentence. A browser breaks lines after hyphens, but names and options stay whole here.
export function writeWords(element, text) {
  if (element.textContent === text) return;
  const parts = text.split(/(\s+)/).map((part) => (part.includes("-") ? make("span.word", {}, part) : part));
  element.replaceChildren(...parts);
}

// Give `parent` one child per item, in this order. Existing children are reused, so that focus and
// selections are kept. `key(item)` is text; `update(child, item)` writes what changes.
export function align(parent, items, key, create, update) {
  const known = new Map([...parent.children].map((child) => [child.dataset.key, child]));
  let place = parent.firstElementChild;
  for (const item of items) {
    let child = known.get(key(item));
    if (child) known.delete(key(item));
    else {
      child = create(item);
      child.dataset.key = key(item);
    }
    if (child === place) place = place.nextElementSibling;
    else parent.insertBefore(child, place);
    update(child, item);
  }
  for (const child of known.values()) child.remove();
}

// A section of a view, with a heading.
export function section(name, title, ...children) {
  const heading = make("h2", { id: `${name}-title` }, title);
  return make("section", { id: name, "aria-labelledby": `${name}-title` }, heading, ...children);
}

// A region that scrolls if it is wider than the window, also by keyboard.
export function scroll(label, ...children) {
  return make("div.scroll", { role: "region", tabindex: 0, "aria-label": label }, ...children);
}
