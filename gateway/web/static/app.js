// The header and the live part of a page: the server sends them when they change, and what differs is put in its place.
"use strict";
(() => {
  const view = document.querySelector("[data-live]");
  const more = document.getElementById("more");
  const state = document.getElementById("state");

  // The server shows times in this browser's zone. A page that it has made without knowing the zone is loaded again.
  const zone = `forebay_zone=${Intl.DateTimeFormat().resolvedOptions().timeZone ?? ""}:${-new Date().getTimezoneOffset()}`;
  const knowsZone = () => document.cookie.split("; ").includes(zone);
  if (!knowsZone()) {
    document.cookie = `${zone}; path=/; max-age=31536000; samesite=lax`;
    if (knowsZone() && document.querySelector("[data-times]")) location.reload();
  }

  const keyOf = (node) => (node.nodeType === 1 ? node.getAttribute("data-key") : null);

  // The visitor folds and unfolds sections. The server only unfolds one at the moment at which it begins to matter.
  const sentOpen = new WeakSet(document.querySelectorAll("details[open]"));
  const unfold = (old, fresh) => {
    if (fresh.open && !sentOpen.has(old)) old.open = true;
    if (fresh.open) sentOpen.add(old);
    else sentOpen.delete(old);
  };

  const attributes = (old, fresh) => {
    const isSection = old.tagName === "DETAILS";
    if (isSection) unfold(old, fresh);
    const isSent = (name) => !(isSection && name === "open");
    for (const { name } of [...old.attributes]) {
      if (!fresh.hasAttribute(name) && isSent(name)) old.removeAttribute(name);
    }
    for (const { name, value } of fresh.attributes) {
      if (old.getAttribute(name) !== value && isSent(name)) old.setAttribute(name, value);
    }
  };

  // Nodes stay where they are if they can, so that focus, selection and open details do.
  const morph = (old, fresh) => {
    const keyed = new Map();
    for (const node of old.children) if (keyOf(node)) keyed.set(keyOf(node), node);
    let at = old.firstChild;
    for (const want of [...fresh.childNodes]) {
      const key = keyOf(want);
      let have = key ? keyed.get(key) : null;
      if (!have && !key && at && !keyOf(at) && at.nodeName === want.nodeName) have = at;
      if (!have) {
        old.insertBefore(want, at);
        continue;
      }
      if (have === at) at = at.nextSibling;
      else old.insertBefore(have, at);
      if (have.nodeType === 1) {
        attributes(have, want);
        morph(have, want);
      } else if (have.nodeValue !== want.nodeValue) have.nodeValue = want.nodeValue;
    }
    while (at) {
      const next = at.nextSibling;
      at.remove();
      at = next;
    }
  };

  const put = (element, html) => {
    const template = document.createElement("template");
    template.innerHTML = html;
    const focused = document.activeElement;
    morph(element, template.content);
    // A row that changes its place loses the focus.
    if (focused && focused !== document.activeElement) focused.focus({ preventScroll: true });
  };

  let source = null;
  let isLoggedOut = false;
  let watchdog = 0;
  let heardAt = new Date();
  const close = () => {
    clearTimeout(watchdog);
    if (source) source.close();
    source = null;
  };

  // A page that may hold typed text or a password stays, and goes on after a login in another tab.
  const loggedOut = () => {
    close();
    if (view || document.querySelector("#watch, #tree")) return location.reload();
    isLoggedOut = true;
    put(state, `<a class="chip bad" href="/login" target="_blank">Logged out: log in again in a new tab</a>`);
    setTimeout(open, 3000);
  };

  const lostNotice = Object.assign(document.createElement("p"), { className: "notice bad lost", role: "alert" });
  const showLost = () => {
    view?.classList.add("gone");
    put(state, `<span class="chip bad">No connection to the gateway</span>`);
    lostNotice.textContent = `The gateway has not answered since ${heardAt.toLocaleString()}. This page is out of date.`;
    if (!lostNotice.isConnected) document.getElementById("main").prepend(lostNotice);
  };
  // After a power cut, the connection stays open without an error. The gateway sends an event every 5 s.
  const SILENCE_MS = 20000;
  const awaitEvent = () => {
    clearTimeout(watchdog);
    watchdog = setTimeout(() => {
      showLost();
      close();
      open();
    }, SILENCE_MS);
  };
  // An event source does not tell why it was refused.
  const isRefused = async () => {
    const answer = await fetch("/live?view=none", { signal: AbortSignal.timeout(5000) }).catch(() => null);
    return answer?.status === 403;
  };

  const open = () => {
    if (source || !state || document.hidden) return;
    source = new EventSource(view?.dataset.live ?? "/live");
    awaitEvent();
    for (const kind of ["heartbeat", "token", "view", "more", "state"]) {
      source.addEventListener(kind, () => {
        heardAt = new Date();
        lostNotice.remove();
        awaitEvent();
      });
    }
    source.addEventListener("token", (event) => {
      isLoggedOut = false;
      for (const field of document.querySelectorAll("input[name=token]")) field.value = event.data;
      for (const holder of document.querySelectorAll("[data-token]")) holder.dataset.token = event.data;
    });
    source.addEventListener("view", (event) => {
      view.classList.remove("gone");
      put(view, event.data);
      view.dispatchEvent(new Event("updated"));
    });
    source.addEventListener("more", (event) => put(more, event.data));
    source.addEventListener("state", (event) => put(state, event.data));
    source.addEventListener("bye", loggedOut);
    source.onerror = async ({ target }) => {
      if (target.readyState === EventSource.CLOSED) {
        close();
        if (await isRefused()) return loggedOut();
        setTimeout(open, 3000);
      }
      showLost();
    };
  };

  open();
  document.addEventListener("visibilitychange", () => (document.hidden ? close() : open()));
  addEventListener("pagehide", close);
  addEventListener("pageshow", open);
  // A page's own script has given the view another address.
  view?.addEventListener("redirected", () => {
    close();
    open();
  });

  // A menu closes at Escape, and at a click beside it.
  document.addEventListener("click", ({ target }) => {
    for (const menu of document.querySelectorAll(".menu[open]")) menu.open = menu.contains(target);
  });
  document.addEventListener("keydown", ({ key }) => {
    const menu = key === "Escape" && document.querySelector(".menu[open]");
    if (!menu) return;
    menu.open = false;
    menu.firstElementChild.focus();
  });

  // In the capture phase, so that it comes before a form's own handler.
  document.addEventListener(
    "submit",
    (event) => {
      if (isLoggedOut && event.target.method === "post") {
        event.preventDefault();
        event.stopPropagation();
        return state.querySelector("a")?.focus();
      }
      const question = event.target.dataset.confirm;
      if (question && !confirm(question)) event.preventDefault();
    },
    true,
  );

  // A link to a setting or a gap opens the section that holds it.
  const reveal = () => {
    const target = document.getElementById(location.hash.slice(1));
    if (!target) return;
    target.closest("details")?.setAttribute("open", "");
    target.scrollIntoView({ block: "center" });
    target.focus({ preventScroll: true });
  };
  addEventListener("hashchange", reveal);
  reveal();

  // Only what was changed is sent; a form that was not touched says so itself.
  for (const form of document.querySelectorAll("form[data-changes]")) {
    const fields = [...form.querySelectorAll("[data-was]")];
    const told = form.querySelector("[data-told]");
    const count = () => {
      const changed = fields.filter((field) => field.value !== field.dataset.was).length;
      told.textContent = changed === 0 ? "Nothing changed" : changed === 1 ? "1 change" : `${changed} changes`;
    };
    form.addEventListener("input", count);
    count();
  }

  // A wide screen has no menu, and an open one would cover the header, as when a tablet is turned.
  matchMedia("(max-width: 1200px)").addEventListener("change", () => document.getElementById("pages")?.hidePopover?.());
})();
