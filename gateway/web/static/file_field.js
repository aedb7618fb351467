// Load a file of tags into a field of a form.
"use strict";
(() => {
  // Spreadsheets save CSV as UTF-8, UTF-16 or Windows-1252. A workbook is sent whole, for the gateway to read.
  // So is an L5X file, which is packed, because that of a whole controller is too large for a request.
  const WHOLE_FILE = "file;base64,";
  const whole = (bytes) => WHOLE_FILE + btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const textOf = async (file, sayGuess) => {
    const isL5x = /\.l5x$/i.test(file.name);
    const content = isL5x ? new Response(file.stream().pipeThrough(new CompressionStream("gzip"))) : file;
    const bytes = new Uint8Array(await content.arrayBuffer());
    const isWorkbook = String.fromCharCode(...bytes.slice(0, 4)) === "PK\x03\x04";
    return isL5x || isWorkbook ? whole(bytes) : decode(bytes, sayGuess);
  };
  const decode = (bytes, sayGuess) => {
    const marked = { 0xff: "utf-16le", 0xfe: "utf-16be" }[bytes[0]];
    try {
      return new TextDecoder(marked ?? "utf-8", { fatal: true }).decode(bytes);
    } catch {
      const text = new TextDecoder("windows-1252").decode(bytes);
      const word = text.match(/\w{0,20}[^\0-\x7f][^\s,;|"]{0,20}/)?.[0] ?? "";
      sayGuess(`The file is not UTF-8, so Windows-1252 was guessed. If "${word}" is misspelt, save the file as UTF-8.`);
      return text;
    }
  };
  for (const chooser of document.querySelectorAll("[data-into]")) {
    const area = document.getElementById(chooser.dataset.into);
    const notice = chooser.parentElement.querySelector("[data-workbook]");
    const guess = chooser.parentElement.querySelector("[data-guess]");
    const sayGuess = (text) => Object.assign(guess, { textContent: text, hidden: !text });
    const show = (text) => {
      area.hidden = "only" in chooser.dataset || text.startsWith(WHOLE_FILE);
      notice.hidden = !area.hidden || !text;
      area.value = text;
    };
    show(area.value);
    area.addEventListener("change", () => show(area.value));
    notice.querySelector("button").addEventListener("click", () => {
      chooser.value = "";
      show("");
      (area.hidden ? chooser : area).focus();
    });
    chooser.hidden = false;
    chooser.addEventListener("change", async () => {
      const [file] = chooser.files;
      if (!file) return;
      sayGuess("");
      show(await textOf(file, sayGuess));
    });
  }
})();
