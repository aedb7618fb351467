// The tag table: movement by keyboard, paste from a spreadsheet, and ticking many rows. It also works without this.
"use strict";
(() => {
  const form = document.getElementById("tags");
  const pending = document.getElementById("pending");

  // A PLC is read anew after each save, so its values come a moment after this page. Only their cells are replaced.
  const WAIT_MS_MAX = 30000;
  const fillAwaited = async () => {
    const answer = await fetch(form.dataset.refresh);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const known = new Map([...page.querySelectorAll("td[data-tag]:not([data-awaited])")].map((cell) => [cell.dataset.tag, cell]));
    for (const cell of form.querySelectorAll("td[data-awaited]")) {
      if (known.has(cell.dataset.tag)) cell.replaceWith(known.get(cell.dataset.tag));
    }
  };
  const awaitValues = (waitMs) => {
    if (!form.querySelector("td[data-awaited]")) return;
    setTimeout(async () => {
      // The page says by itself when the gateway does not answer.
      if (!document.hidden) await fillAwaited().catch(() => null);
      awaitValues(Math.min(1.5 * waitMs, WAIT_MS_MAX));
    }, waitMs);
  };
  awaitValues(1000);

  // The visitor can only look.
  if (!pending) return;
  const body = form.querySelector("tbody");
  const headings = [...form.querySelectorAll("th[data-column]")];
  const newRowsMax = Number(form.dataset.newRowsMax);
  const CELL = "td:not(.pick) > input";
  const inputAt = (row, index) => row?.cells[index]?.querySelector("input");
  const savedText = (input) => input.dataset.saved ?? input.defaultValue;

  const tell = (text, failed) => Object.assign(pending, { textContent: text, className: failed ? "bad" : "soft" });
  const count = () => {
    const edited = body.querySelectorAll(".edited").length;
    tell(edited ? `${edited} cell${edited === 1 ? "" : "s"} not saved yet` : "");
  };

  // There is always an empty row for a new tag.
  const addNewRow = () => {
    const number = body.querySelectorAll(".new").length;
    if (number >= newRowsMax) return;
    const row = body.lastElementChild.cloneNode(true);
    for (const fault of row.querySelectorAll("small")) fault.remove();
    for (const input of row.querySelectorAll("input")) {
      Object.assign(input, { name: input.name.replace(/^new\d+/, `new${number}`), defaultValue: "", value: "", className: "" });
      for (const name of ["aria-invalid", "aria-describedby"]) input.removeAttribute(name);
    }
    body.append(row);
  };

  const mark = (input) => {
    input.classList.toggle("edited", input.value !== savedText(input));
    input.removeAttribute("aria-invalid");
    if (input.value && input.closest("tr") === body.lastElementChild) addNewRow();
  };
  body.addEventListener("input", ({ target }) => {
    if (target.matches(CELL)) mark(target);
    count();
  });

  // Left and right move within a text, and leave the cell at its ends or while all of it is selected.
  const sideways = (input, step) => {
    const { selectionStart: start, selectionEnd: end, value } = input;
    const isAtEdge = start === end ? start === (step < 0 ? 0 : value.length) : end - start === value.length;
    if (input.matches(CELL) && !isAtEdge) return null;
    const inputs = [...input.closest("tr").querySelectorAll("input")];
    return inputs[inputs.indexOf(input) + step];
  };
  const vertically = (input, step) => {
    const row = input.closest("tr");
    return inputAt(step < 0 ? row.previousElementSibling : row.nextElementSibling, input.parentElement.cellIndex);
  };
  body.addEventListener("keydown", (event) => {
    const { target, key, shiftKey } = event;
    if (event.isComposing || event.altKey || !target.matches("input")) return;
    if (event.ctrlKey || event.metaKey) {
      if (key === "Enter") form.requestSubmit();
      return;
    }
    let next = null;
    if (key === "Enter") next = vertically(target, shiftKey ? -1 : 1) ?? target;
    else if (shiftKey) return;
    else if (key === "ArrowDown" || key === "ArrowUp") next = vertically(target, key === "ArrowUp" ? -1 : 1) ?? target;
    else if (key === "ArrowRight" || key === "ArrowLeft") next = sideways(target, key === "ArrowLeft" ? -1 : 1);
    else if (key === "F2" && target.matches(CELL)) target.setSelectionRange(target.value.length, target.value.length);
    else if (key === "Escape" && target.matches(CELL)) {
      target.value = savedText(target);
      mark(target);
      count();
    }
    if (!next) return;
    event.preventDefault();
    next.focus();
    next.select();
  });
  // Enter in another field must not press the first button, which may answer a question.
  form.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.defaultPrevented || body.contains(event.target) || !event.target.matches("input:not([type=file])")) return;
    event.preventDefault();
    form.requestSubmit();
  });

  // A spreadsheet copies tabs between cells, a line end after each row, and quotes around a cell that has one of these
  // or a quote. A quote that does not enclose a whole cell is text, as in 3" or "A" side.
  const rowsOf = (text) => {
    const rows = [[]];
    const cell = /(?:"((?:[^"]|"")*)"|([^\t\r\n]*))(\t|\r\n|\r|\n|$)/y;
    for (let end = "\t"; end; ) {
      const [, quoted, plain, separator] = cell.exec(text);
      rows.at(-1).push((plain ?? quoted.replaceAll('""', '"')).replace(/\s*[\r\n]\s*/g, " ").trim());
      end = separator;
      if (end && end !== "\t") rows.push([]);
    }
    if (rows.length > 1 && rows.at(-1).join("\t") === "") rows.pop();
    return rows;
  };

  // The column of each heading that a file can have, which is compared without spaces and any part in brackets.
  const fileHeadings = new Map(Object.entries(JSON.parse(form.dataset.fileHeadings)));
  const isHeader = (line) => {
    const words = line.toLowerCase().split(/[\t;,]/).map((word) => word.replace(/["\s_-]|[([].*/g, ""));
    const columns = new Set(words.map((word) => fileHeadings.get(word)).filter(Boolean));
    return columns.size > 1 && (columns.has("name") || columns.has("address"));
  };
  const mergeAsFile = (text, rows) => {
    form.elements.file.value = text;
    form.elements.file.dispatchEvent(new Event("change"));
    tell(`${rows} pasted row${rows === 1 ? "" : "s"} will be merged like a file when you save.`);
  };
  const asFile = (rows, first) => {
    const header = headings.filter((heading) => heading.cellIndex >= first).map((heading) => heading.dataset.column);
    const width = Math.max(...rows.map((cells) => cells.length));
    return [header.slice(0, width), ...rows].map((cells) => cells.map((text) => `"${text.replaceAll('"', '""')}"`).join("\t")).join("\n");
  };

  body.addEventListener("paste", (event) => {
    if (!event.target.matches(CELL)) return;
    const text = event.clipboardData.getData("text/plain");
    // Without tabs or line breaks, it is a part of one cell.
    if (!/[\t\r\n]/.test(text)) return;
    event.preventDefault();
    const rows = rowsOf(text);
    if (isHeader(text.trimStart().split(/[\r\n]/)[0])) return mergeAsFile(text, rows.length - 1);
    let row = event.target.closest("tr");
    const first = event.target.parentElement.cellIndex;
    const fitting = headings.at(-1).cellIndex - first + 1;
    if (rows.some((cells) => cells.slice(fitting).join(""))) {
      return tell(`Nothing was pasted: the copied cells are wider than the ${fitting} column${fitting === 1 ? "" : "s"} from here.`, true);
    }
    const listed = body.querySelectorAll("tr:not(.new)").length;
    const isNew = row.matches(".new");
    const room = listed + (isNew ? newRowsMax : 0) - row.sectionRowIndex;
    if (rows.length > room && isNew) return mergeAsFile(asFile(rows, first), rows.length);
    if (rows.length > room) {
      return tell(`Nothing was pasted: ${rows.length} rows were copied, and this page has ${room} from here. Copy them with their headings, and they are merged by name.`, true);
    }
    for (const cells of rows) {
      cells.slice(0, fitting).forEach((value, offset) => {
        const input = inputAt(row, first + offset);
        input.value = value;
        mark(input);
      });
      if (isNew && !row.nextElementSibling) addNewRow();
      row = row.nextElementSibling;
    }
    count();
  });

  const tickWith = (id, selector) => {
    const all = document.getElementById(id);
    if (!all) return;
    all.hidden = all.parentElement.hidden = false;
    const boxes = [...form.querySelectorAll(selector)];
    all.checked = boxes.length > 0 && boxes.every((box) => box.checked);
    all.addEventListener("change", () => boxes.forEach((box) => (box.checked = all.checked)));
  };
  tickWith("tick-all", "tbody .pick input");
  tickWith("tick-identical", "[data-identical]");

  // A search or another page would lose what was typed. A second click would be answered with "nothing was changed".
  let isLeaving = false;
  form.addEventListener("submit", (event) => {
    if (isLeaving) event.preventDefault();
    isLeaving = true;
    tell("Working ...");
  });
  for (const link of document.querySelectorAll("[data-discards]")) link.addEventListener("click", () => (isLeaving = true));
  form.addEventListener("input", () => (isLeaving = false));
  addEventListener("pageshow", () => (isLeaving = false));
  addEventListener("beforeunload", (event) => {
    if (!isLeaving && (body.querySelector(".edited") || form.elements.file.value)) event.preventDefault();
  });

  count();
  form.querySelector("[aria-invalid]")?.focus();
})();
