// Searches the manual's SECTIONS in the browser, with lunr.
"use strict";

const RESULTS_MAX = 20;
const EXCERPT_CHARS = 220;
const GUIDE_BOOST = 2.5; // the user's guide answers an everyday question better than the reference does
const OUTSIDE_THE_GUIDE = /^(reference|design|advanced)\/|^(contributing|index|change\/upgrade-notes)\./;
// What people type, and what the manual calls it
const SYNONYMS = new Map(Object.entries({
  account: "user", airgap: "offline", alert: "alarm", alerts: "alarm", auditor: "audit", backfill: "resend",
  backlog: "queue", broke: "dead", broken: "dead", buffer: "queue", cellular: "mobile", clone: "copy",
  config: "settings", configuration: "settings", disable: "pause", display: "screen", docker: "container",
  email: "mail", endian: "endianness", entra: "ldap", excel: "spreadsheet", expiration: "expiry", firmware: "update",
  forgot: "forgotten", formula: "calculate", freeze: "frozen", graph: "trend", kick: "block", latest: "last",
  license: "licence", logfile: "log", lte: "mobile", mssql: "microsoft", mtls: "mutual", oidc: "sso",
  overnight: "night", postgres: "postgresql", purge: "discard", redundancy: "standby", redundant: "standby",
  reject: "refuse", rejected: "refused", rejects: "refuses", remap: "rename", revert: "undo", rockwell: "bradley",
  rs485: "485", saml: "sso", scan: "poll", shutdown: "shut", specs: "requirements", ssl: "tls", stale: "frozen",
  static: "fixed", suspend: "pause", throttle: "limit", timezone: "zone", undo: "roll", upgrade: "update",
  validate: "check", wifi: "wi", wipe: "erase", worn: "wear",
}));

// The index has an entry for each whole page, and then one for each of its sections.
const pageTitles = new Map(SECTIONS.filter((one) => !one.location.includes("#")).map((one) => [one.location, one.title]));
const sections = SECTIONS.filter((one) => one.location.includes("#"));
const pageTitle = (section) => pageTitles.get(section.location.split("#")[0]);

function buildIndex() {
  lunr.tokenizer.separator = /['’\s\-/.,:;()"]+/;
  return lunr(function () {
    this.field("title", { boost: 4 });
    this.field("page");
    this.field("text");
    sections.forEach((section, id) => {
      const boost = OUTSIDE_THE_GUIDE.test(section.location) ? 1 : GUIDE_BOOST;
      this.add({ id, title: section.title, page: pageTitle(section), text: section.text }, { boost });
    });
  });
}

// Returns the words of a question as the index has them. Unlike lunr's own syntax, this accepts any text.
function stemsOf(question) {
  const words = lunr.tokenizer(question).map(lunr.trimmer).filter(lunr.stopWordFilter).map(String);
  const withSynonyms = words.flatMap((word) => [word, SYNONYMS.get(word) ?? ""]).filter((word) => word.length > 1);
  return withSynonyms.map((word) => String(lunr.stemmer(new lunr.Token(word))));
}

function ranked(index, stems) {
  const matches = stems.length ? index.query((query) => query.term(stems, { usePipeline: false })) : [];
  // A section that has most of the words beats a section that has one of them in its heading.
  const score = (match) => match.score * Object.keys(match.matchData.metadata).length;
  matches.sort((one, other) => score(other) - score(one));
  return matches.slice(0, RESULTS_MAX).map((match) => sections[match.ref]);
}

function excerpt(text, stems) {
  const places = stems.map((stem) => text.toLowerCase().indexOf(stem)).filter((place) => place >= 0);
  const sentence = places.length ? text.lastIndexOf(". ", Math.min(...places)) : -1;
  const rest = text.slice(sentence < 0 ? 0 : sentence + 2);
  return rest.length > EXCERPT_CHARS ? `${rest.slice(0, EXCERPT_CHARS)} ...` : rest;
}

// The index holds HTML entities. A parsed document runs no script, and loads nothing.
const plain = (html) => new DOMParser().parseFromString(html.replaceAll("<", "&lt;"), "text/html").body.textContent;

function resultItem(section, stems) {
  const [item, link, text] = ["li", "a", "p"].map((tag) => document.createElement(tag));
  const page = pageTitle(section);
  link.href = section.location;
  link.textContent = plain(page === section.title ? page : `${page} > ${section.title}`);
  text.textContent = plain(excerpt(section.text, stems)).replace(/ ([.,])(?= |$)/g, "$1");
  item.append(link, text);
  return item;
}

function search(question) {
  const stems = stemsOf(question);
  const items = ranked(buildIndex(), stems).map((section) => resultItem(section, stems));
  document.getElementById("results").replaceChildren(...items);
  document.getElementById("outcome").textContent = items.length
    ? `These sections match "${question}" best:`
    : `No section matches "${question}". Try other words, or the contents.`;
}

const asked = new URLSearchParams(location.search).get("q") ?? "";
document.querySelector("input[name=q]").value = asked;
if (asked) {
  document.getElementById("outcome").textContent = "Searching ...";
  setTimeout(search, 0, asked);
}
