/**
 * @typedef {{text: string, tool: string | null, arguments: string}} Part
 * @typedef {{run: string, text: string, files: {name: string}[], parts: Part[], ended: boolean, note: string}} Turn
 * @typedef {{waits_for: string, number?: number, tool?: string, arguments?: object}} Progress
 */

/** @type {Record<string, string>} */
const WAITS = {
  start: "Waiting for the answer to start…",
  model: "Waiting for the model…",
  tool: "Waiting for a tool…",
  approval: "Waiting for your confirmation. New messages wait until you decide.",
  stop: "Stopping. A tool that has started finishes first…",
  operator: "Waiting for an operator.",
};

const byId = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));
const [log, text, files] = ["turns", "text", "files"].map(byId);
const form = document.forms[0];

const chat = `/chats/${encodeURIComponent(new URLSearchParams(location.search).get("chat") || "first")}`;
const tabs = new BroadcastChannel(chat);

/** @type {EventSource | undefined} */
let source;
let lastEnded = ""; // the run of the last turn that cannot change any more
let running = ""; // the URL of the running turn
let approval = ""; // the URL for the open request's decision
let nextTurn = crypto.randomUUID();
let sending = false;

/** Follows the chat until all turns have ended. A hidden tab disconnects, because a browser allows only six connections. */
function connect() {
  source?.close();
  if (document.hidden) return;

  const own = (source = new EventSource(`${chat}/events?after=${lastEnded}`));
  own.onmessage = ({ data }) => {
    const event = JSON.parse(data);
    const atEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 40;

    if (event.turns) {
      event.turns.forEach(showTurn);
      showProgress(event.run, event.progress);
    } else {
      showDraft(event.run, event.draft, event.append);
    }
    if (!event.run) own.close();

    if (atEnd) log.scrollTop = log.scrollHeight;
  };
  own.onerror = () => {
    own.close();
    byId("status").textContent = "Waiting for the server…";
    setTimeout(() => source === own && connect(), 1000);
  };
}

/** @param {Turn} turn */
function showTurn(turn) {
  const rows = [
    ["user", turn.text],
    ["files", turn.files.map((file) => file.name).join(", ")],
    ...turn.parts.map((part) => {
      if (!part.tool) return ["answer", part.text];
      return ["call", `${part.tool} ${part.arguments}${turn.ended ? `\n${part.text}` : ""}`];
    }),
    turn.ended ? ["note", turn.note] : ["answer draft", ""],
  ];

  // Only rows that have changed are touched, so that a screen reader does not repeat the others.
  const article = byId(turn.run) ?? log.appendChild(Object.assign(document.createElement("article"), { id: turn.run }));
  rows.forEach(([kind, content], index) => {
    const row = article.children[index] ?? article.appendChild(document.createElement("p"));
    row.className = kind;
    row.ariaHidden = String(kind === "answer draft");
    if (row.textContent !== content) row.textContent = content; // never innerHTML
  });
  while (article.children.length > rows.length) article.lastChild?.remove();

  if (turn.ended) lastEnded = turn.run;
}

/** @param {string} run @param {string} draft @param {boolean} append */
function showDraft(run, draft, append) {
  const row = byId(run).querySelector(".draft");
  if (row) row.textContent = append ? row.textContent + draft : draft;
}

/** @param {string | undefined} run @param {Progress | undefined} progress */
function showProgress(run, progress) {
  running = run ? `${chat}/turns/${run.split("-")[1]}` : "";
  approval = progress?.waits_for === "approval" ? `${running}/decisions/${progress.number}` : "";

  const details = Object.entries(progress?.arguments ?? {}).map(([name, value]) => `${name}: ${JSON.stringify(value)}`);
  byId("request").textContent = approval && `Allow ${progress?.tool}?\n${details.join(", ")}`;
  byId("approval").hidden = !approval;
  byId("stop").hidden = !running;
  byId("status").textContent = progress ? WAITS[progress.waits_for] : "";
}

/** Reports whether the request has succeeded, and shows its error otherwise. @param {string} url @param {object} body */
async function post(url, body = {}) {
  const json = { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
  byId("error").textContent = "";
  text.focus(); // the button may disappear

  try {
    const response = await fetch(url, { method: "POST", ...(body instanceof FormData ? { body } : json) });
    if (response.ok) return true;
    const { detail } = await response.json().catch(() => ({}));
    const tooLarge = response.status === 413 && (!detail || detail === "Content Too Large");
    byId("error").textContent = tooLarge ? "These files are too large." : (detail ?? "The request has failed.");
  } catch {
    byId("error").textContent = "The server is not available. Try again.";
  }
  return false;
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  if (sending) return;

  const body = new FormData();
  body.append("text", text.value);
  for (const file of files.files ?? []) body.append("files", file);

  // After an error the form keeps its content and its ID, so sending it again cannot add a second turn.
  sending = text.readOnly = true;
  if (await post(`${chat}/turns/${nextTurn}`, body)) form.reset();
  sending = text.readOnly = false;

  log.scrollTop = log.scrollHeight;
  tabs.postMessage("sent");
  connect();
});
form.oninput = form.onreset = () => (nextTurn = crypto.randomUUID());

text.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  form.requestSubmit();
});

// The second click of a double click could hit the next request, which the user has not read.
byId("approve").onclick = (event) => event.detail < 2 && post(approval, { approved: true });
byId("decline").onclick = (event) => event.detail < 2 && post(approval, { approved: false });
byId("stop").onclick = () => post(`${running}/stop`);
byId("new-chat").setAttribute("href", `/?chat=${crypto.randomUUID().slice(0, 8)}`);

tabs.onmessage = document.onvisibilitychange = connect;
connect();
