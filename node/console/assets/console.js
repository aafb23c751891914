// Everything works without this script except copy buttons, live updates, local times and "select all".
"use strict";

const REFRESH_MS = 5000;
const TIMEOUT_MS = 20000;
const PARTS = "[data-refresh][id]";

function localTime(date) {
  return date.toLocaleString(undefined, { dateStyle: "medium", timeStyle: "long" });
}

function showLocalTimes(root) {
  for (const time of root.querySelectorAll("time[datetime]")) {
    const date = new Date(time.dateTime);
    if (isNaN(date)) continue;
    time.title = localTime(date);
    if (time.classList.contains("exact")) time.textContent = time.title;
  }
}

async function copy(button) {
  const text = button.parentElement.querySelector("code").textContent;
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Browsers offer the clipboard only over HTTPS and on loopback.
    const field = document.createElement("textarea");
    field.value = text;
    button.after(field);
    field.select();
    document.execCommand("copy");
    field.remove();
    button.focus();
  }
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = "Copy"), 1500);
}

// Replacing such a part would disturb its reader.
function isInUse(part) {
  const selection = getSelection();
  return part.contains(document.activeElement) || (!selection.isCollapsed && selection.containsNode(part, true));
}

// Updates the page. Returns the reason if the node refuses.
async function refresh() {
  // Without a timeout, a node that is gone would end all updates.
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const response = await fetch(location.href, { headers: { Accept: "text/html" }, signal });
  // The session has ended, or the page has gone.
  if (response.redirected || response.status === 404) return location.reload();
  if (!response.ok) return `this node responds with status ${response.status}`;
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  for (const part of [document.getElementById("notice"), ...document.querySelectorAll(PARTS)]) {
    const next = page.getElementById(part.id);
    if (!next || isInUse(part)) continue;
    showLocalTimes(next);
    part.replaceWith(document.adoptNode(next));
  }
}

// Without this notice, the page of a dead node would go on saying that all is well.
function showOutdated(updated, reason) {
  const notice = document.createElement("p");
  notice.className = "state bad";
  notice.textContent = `Not updated since ${localTime(updated)}: ${reason}.`;
  const place = document.getElementById("notice");
  // A screen reader would read the same text again.
  if (place.textContent !== notice.textContent) place.replaceChildren(notice);
}

async function refreshForever() {
  let updated = new Date();
  for (;;) {
    await new Promise((done) => setTimeout(done, REFRESH_MS));
    if (document.hidden) continue;
    const reason = await refresh().catch(() => "this node does not respond");
    if (reason) showOutdated(updated, reason);
    else updated = new Date();
  }
}

// The same as `quote` in commands.rs.
function quote(text) {
  return /^[\w.\/:@+=,%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

// Keeps the command below a form equal to its fields, as `argument` in settings/form.rs writes it.
function updateCommand(form) {
  const values = new FormData(form);
  for (const part of form.querySelectorAll("[data-field]")) {
    const { field, argument, missing, unset, words, joined } = part.dataset;
    const value = (values.get(field) ?? "").trim() || missing;
    const all = (words === undefined ? [value] : value.split(/[\s,]/)).filter((word) => word && argument);
    const template = (word) => (word.startsWith("-") ? argument.replace(" {}", "={}") : argument);
    part.textContent = all.map((word) => ` ${template(word).replace("{}", () => quote(word))}`).join("");
    if (unset && !value) part.textContent = ` --unset ${unset}`;
    if (joined !== undefined) part.textContent = part.textContent.trimStart();
  }
  const positional = [...form.querySelectorAll("[data-positional]")];
  const last = form.querySelector("[data-last]");
  if (last) last.textContent = "";
  if (positional.some((part) => /^ '?-/.test(part.textContent))) {
    last.textContent = ` --${positional.map((part) => part.textContent).join("")}`;
    for (const part of positional) part.textContent = "";
  }
}

document.addEventListener("input", ({ target }) => {
  if (target.matches(".select-all")) {
    for (const box of target.form.querySelectorAll("[name=image]")) box.checked = target.checked;
  } else if (target.form) {
    updateCommand(target.form);
  }
});
document.documentElement.classList.add("has-script");
document.addEventListener("click", (event) => {
  const button = event.target.closest("button.copy");
  // A part with the focus is not updated. Only users of a keyboard need it to stay.
  if (button) copy(button).then(() => event.detail > 0 && button.blur());
});
showLocalTimes(document);
if (document.querySelector(PARTS)) refreshForever();
