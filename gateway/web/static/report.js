// The Report page. A link to a recent period takes the machine along as it is now typed.
"use strict";
document.getElementById("source").addEventListener("input", ({ target }) => {
  for (const link of document.querySelectorAll(".recent a")) {
    const address = new URL(link.href);
    address.searchParams.set("source", target.value);
    link.href = address;
  }
});
