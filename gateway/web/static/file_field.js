// Load a file of tags into a field of a form.
"use strict";
(() => {
  // A file in UTF-8 is shown as text. Any other file, such as a workbook, is sent whole, for the gateway to read.
  // So is an L5X file, which is packed, because that of a whole controller is too large for a request.
  const WHOLE_FILE = "file;base64,";
  const whole = (bytes) => WHOLE_FILE + btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const textOf = async (file) => {
    const isL5x = /\.l5x$/i.test(file.name);
    const content = isL5x ? new Response(file.stream().pipeThrough(new CompressionStream("gzip"))) : file;
    const bytes = new Uint8Array(await content.arrayBuffer());
    const text = new TextDecoder().decode(bytes);
    return isL5x || /[\0\ufffd]/.test(text) ? whole(bytes) : text;
  };
  for (const chooser of document.querySelectorAll("[data-into]")) {
    const area = document.getElementById(chooser.dataset.into);
    const notice = chooser.parentElement.querySelector("[data-workbook]");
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
      show(await textOf(file));
    });
  }
})();
