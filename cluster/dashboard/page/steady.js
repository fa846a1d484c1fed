// Keeps the control under the pointer in its place when the content above it grows or shrinks.
//
// The page, or the `.pane` that has the control, scrolls by the same distance. Where it cannot scroll
// further, it gets padding until the pointer leaves the section.

const CONTROLS = "button, a, summary, select, input, textarea, label, tbody tr, .pane li";

export function holdControls(view) {
  let held = []; // { scroller, content, anchor, top, scrolled }, the innermost first
  let scope = null;
  const padded = new Set();

  function hold({ target }) {
    const section = target.closest("section");
    if (section !== scope || target === document.body) {
      for (const element of padded) element.style.paddingTop = element.style.paddingBottom = "";
      padded.clear();
      scope = section;
    }
    for (const { scroller } of held) scroller.style.overflowAnchor = "";
    const control = view.contains(target) && !target.closest("dialog") ? target.closest(CONTROLS) : null;
    const pane = control?.closest(".pane");
    const inPane = pane ? [{ scroller: pane, content: pane.firstElementChild, anchor: control }] : [];
    held = control ? [...inPane, { scroller: document.documentElement, content: view, anchor: pane ?? control }] : [];
    for (const each of held) {
      each.scroller.style.overflowAnchor = "none"; // the browser would scroll a second time
      each.top = topOf(each);
      each.scrolled = each.scroller.scrollTop;
    }
  }

  function restore() {
    for (const each of held.filter(({ anchor }) => anchor.checkVisibility())) {
      const { scroller, content } = each;
      const shift = topOf(each) - each.top;
      const wanted = each.scrolled + shift;
      const wasClamped = scroller.scrollTop < each.scrolled && scroller.scrollTop + scroller.clientHeight >= scroller.scrollHeight - 1;
      if (Math.abs(shift) < 0.5 && !wasClamped) continue;
      if (wanted < 0) pad(content, "paddingTop", -wanted);
      scroller.scrollTop = wanted;
      if (wanted - scroller.scrollTop >= 1) {
        const end = content.getBoundingClientRect().bottom - originOf(scroller);
        pad(content, "paddingBottom", wanted + scroller.clientHeight - end);
        scroller.scrollTop = wanted;
      }
      [each.top, each.scrolled] = [topOf(each), scroller.scrollTop];
    }
  }

  function pad(element, side, pixels) {
    element.style[side] = `${(parseFloat(element.style[side]) || 0) + pixels}px`;
    padded.add(element);
  }

  document.addEventListener("pointermove", hold);
  document.addEventListener("scroll", () => held.forEach((each) => (each.scrolled = each.scroller.scrollTop)), true);
  const release = () => hold({ target: document.body });
  document.documentElement.addEventListener("pointerleave", release);
  for (const type of ["hashchange", "resize"]) addEventListener(type, release);
  new MutationObserver(restore).observe(view, { subtree: true, childList: true, characterData: true, attributeFilter: ["hidden"] });
}

// Where the content of a scroller begins, in the window.
function originOf(scroller) {
  return (scroller === document.documentElement ? 0 : scroller.getBoundingClientRect().top) - scroller.scrollTop;
}

// The position in the content, which scrolling does not change.
function topOf({ scroller, anchor }) {
  return anchor.getBoundingClientRect().top - originOf(scroller);
}
