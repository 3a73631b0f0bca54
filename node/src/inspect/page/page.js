// Reads the state of a node every two seconds, and shows it. Text from the node only ever becomes text nodes.
"use strict";

const INTERVAL_MS = 2000;
const CHART_MS = 5 * 60 * 1000;
const RECENT_REMOVE_MS = 15 * 60 * 1000;
const SHOWN_GROUPS = 64;
const SHOWN_KEYS = 10;
const MEMORY_FACTORS = [0.5, 1, 2, 4];

// The token stays in this variable: it is neither stored nor part of an address.
let token = "";
let before, now;

const byId = (id) => document.getElementById(id);

function element(name, ...children) {
  const made = document.createElement(name);
  // A loader's or a database's message must not reorder the text around it.
  const plain = (child) => (typeof child === "string" ? child.replace(/\p{Bidi_Control}/gu, " ") : child);
  made.append(...children.map(plain));
  return made;
}

function shape(name, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [attribute, value] of Object.entries(attributes)) made.setAttribute(attribute, value);
  made.append(...children);
  return made;
}

function scaled(number, factor, units) {
  if (number === null || !Number.isFinite(number)) return "–";
  let unit = 0;
  for (; number >= factor && unit + 1 < units.length; unit++) number /= factor;
  return Number(number.toFixed(number < 1 ? 2 : number < 100 ? 1 : 0)) + units[unit];
}

const amount = (number) => scaled(number, 1000, ["", "k", "M", "G"]);
const size = (bytes) => scaled(bytes, 1024, [" B", " KiB", " MiB", " GiB"]);
const time = (ms) => (ms < 120000 ? scaled(ms, 1000, [" ms", " s"]) : scaled(ms / 60000, 60, [" min", " h"]));

function table(id, titles, rows, ifEmpty) {
  const row = (name, cells) => element("tr", ...cells.map((cell) => element(name, cell)));
  const all = rows.length ? [row("th", titles), ...rows.map((cells) => row("td", cells))] : [row("th", [ifEmpty])];
  byId(id).replaceChildren(...all);
}

// The rate of one counter in the node's readings.
function chart(title, counter) {
  const points = now.readings.slice(1).map((reading, at) => {
    const earlier = now.readings[at];
    return [reading[0], (Math.max(0, reading[counter] - earlier[counter]) * 1000) / (reading[0] - earlier[0])];
  });
  const peak = Math.max(0, ...points.map(([, rate]) => rate));
  const [end, rate] = points.at(-1) ?? [0, null];
  const span = Math.min(CHART_MS, end - (points[0]?.[0] ?? 0));
  const line = points.map(([at, y]) => [1 - (end - at) / (span || 1), 1 - y / (peak || 1)]).join(" ");
  const svg = shape("svg", { viewBox: "0 0 1 1", preserveAspectRatio: "none" }, shape("polyline", { points: line }));
  const caption = span ? `peak ${amount(peak)} in ${time(span)}` : "measuring";
  return element("section", element("h2", title), element("b", amount(rate)), svg, element("small", caption));
}

// A group's hit ratio, from 0 to 100 %, over its memory on a logarithmic axis.
function curve(group) {
  const height = (ratio) => 110 - 88 * ratio;
  const points = group.hit_ratios.map((ratio, at) => [36 + 76 * at, height(ratio)]);
  const mark = ([x, y], at) =>
    shape(
      "g",
      { class: MEMORY_FACTORS[at] === 1 ? "current" : "" },
      shape("circle", { cx: x, cy: y, r: 3.5 }),
      shape("text", { x, y: y - 9 }, `${(100 * group.hit_ratios[at]).toFixed(1)} %`),
      shape("text", { x, y: 128 }, size(group.max_bytes * MEMORY_FACTORS[at])),
    );
  const axis = shape("line", { x1: 0, x2: 300, y1: height(0), y2: height(0) });
  const line = shape("polyline", { points: points.join(" ") });
  const budget = element("small", `now ${size(group.max_bytes)}, ${group.pooled ? "pooled" : "fixed"}`);
  const svg = shape("svg", { viewBox: "0 0 300 134" }, axis, line, ...points.map(mark));
  return element("figure", element("figcaption", group.name, " ", budget), svg);
}

function problems() {
  const found = now.not_ready.map((reason) => `Not ready: ${reason}`);
  if (!now.serves_copies) found.push("This node has no read lease, so it caches nothing and loads on every Get.");
  for (const { name, loader, late_feeds: feeds, failed_remove: remove } of now.groups.slice(0, SHOWN_GROUPS)) {
    const reason = (text) => text ?? "`groupcachectl status` has the reason";
    if (loader?.fails) found.push(`The loader of group ${name} fails: ${reason(loader.failure)}`);
    for (const feed of feeds) {
      found.push(`Changes of the database ${feed.database} do not reach group ${name} in time: ${reason(feed.reason)}`);
    }
    if (remove?.age_ms < RECENT_REMOVE_MS) {
      const call = remove.key === null ? "A Remove or Flush" : `The Remove of ${remove.key}`;
      found.push(`${call} in group ${name} failed ${time(remove.age_ms)} ago: ${reason(remove.reason)}`);
    }
  }
  return found;
}

function groupRow(group) {
  const earlier = before?.uptime_ms < now.uptime_ms && before.groups.find(({ name }) => name === group.name);
  const rate = (counter) =>
    earlier ? (Math.max(0, group[counter] - earlier[counter]) * 1000) / (now.uptime_ms - before.uptime_ms) : NaN;
  const hits = scaled(Math.min(100, (100 * rate("hits")) / rate("gets")), Infinity, [" %"]);
  const memory = `${size(group.bytes)} of ${size(group.max_bytes)}`;
  return [group.name, amount(rate("gets")), hits, amount(rate("loads")), amount(group.entries), memory];
}

function loaderRow({ name, loader }) {
  const state = loader.fails ? "fails" : loader.p99_ms === null ? "idle" : "answers";
  const title = loader.name === name ? name : `${loader.name} (${name})`;
  return [title, state, time(loader.p50_ms), time(loader.p99_ms), time(loader.timeout_ms)];
}

function showKeys() {
  byId("locked").textContent = now.locked?.text ?? "";
  byId("login").hidden = !now.locked?.wants_token;
  byId("hot").hidden = now.locked !== null;
  const order = byId("order").value;
  const keys = now.hot_keys.filter((key) => key[order] > 0).sort((one, other) => other[order] - one[order]);
  const row = (key) =>
    [key.key, ...[key.gets, key.loads, key.waits].map(amount), key.group, size(key.bytes), key.owner];
  const titles = ["Key", "Gets/s", "Loads/s", "Waits/s", "Group", "Size", "Owner"];
  table("keys", titles, keys.slice(0, SHOWN_KEYS).map(row), "No key in the last 30 seconds.");
}

function show() {
  document.title = `groupcache ${now.node}`;
  byId("node").textContent = now.node;
  const memory = `${size(now.memory_bytes)} of ${size(now.memory_limit_bytes)}`;
  byId("about").textContent =
    `Release ${now.release} · up ${time(now.uptime_ms)} · memory ${memory} · membership ${now.version || "none"}`;
  byId("problems").replaceChildren(...problems().map((problem) => element("li", problem)));
  byId("charts").replaceChildren(chart("Gets/s", 1), chart("Loads/s", 2), chart("Failed/s", 3));
  const member = ({ name, state }) => element("li", name, " ", element("small", state));
  byId("ring").replaceChildren(...now.members.map(member));
  const groups = now.groups.toSorted((one, other) => other.gets - one.gets).slice(0, SHOWN_GROUPS);
  table("groups", ["Group", "Gets/s", "Hits", "Loads/s", "Entries", "Memory"], groups.map(groupRow), "No groups.");
  const loaders = groups.filter(({ loader }) => loader).sort((one, other) => other.loader.p99_ms - one.loader.p99_ms);
  table("loaders", ["Loader", "State", "p50", "p99", "Timeout"], loaders.map(loaderRow), "No group has a loader.");
  byId("sizing").hidden = now.curves.length === 0;
  byId("curves").replaceChildren(...now.curves.slice(0, SHOWN_GROUPS).map(curve));
  showKeys();
}

async function read() {
  try {
    const headers = token ? { authorization: `Bearer ${token}` } : {};
    const response = await fetch("debug/state", { headers, signal: AbortSignal.timeout(5000) });
    [before, now] = [now, await response.json()];
  } catch (error) {
    byId("problems").replaceChildren(element("li", `The node does not answer: ${error.message}. Trying again.`));
    return;
  }
  // A new table would take away a key that is being copied.
  if (getSelection().toString() === "") show();
}

byId("order").addEventListener("change", showKeys);
byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  // A header cannot carry every character, and the node describes the error better than the browser.
  token = byId("token").value.trim().replace(/[^!-~]/g, "?");
  read();
});

(async () => {
  for (;;) {
    if (!document.hidden) await read();
    await new Promise((wake) => setTimeout(wake, INTERVAL_MS));
  }
})();
