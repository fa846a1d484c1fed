// Filters the table of events by kind and text; without it all of them are shown.
const form = document.getElementById("filter");
if (form) {
  const [kind, words, shown] = ["kind", "words", "shown"].map((id) => document.getElementById(id));
  const rows = [...document.querySelectorAll("#events tbody tr")].map((row) => ({
    row,
    kind: row.cells[1].textContent,
    text: row.textContent.toLowerCase(),
  }));
  const filter = () => {
    const wanted = words.value.toLowerCase();
    let count = 0;
    for (const { row, kind: own, text } of rows) {
      row.hidden = Boolean(kind.value && kind.value !== own) || !text.includes(wanted);
      count += row.hidden ? 0 : 1;
    }
    shown.textContent = `${count} shown`;
  };
  form.addEventListener("input", filter);
  form.addEventListener("submit", (event) => event.preventDefault());
  form.hidden = false;
  filter();
}
