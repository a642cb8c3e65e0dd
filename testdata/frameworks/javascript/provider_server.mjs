// A model server on loopback that plays scripted replies in each protocol.
//
// Besides its content, a reply may have an HTTP status with headers, or a cut. That comes after a number of events, or
// after a share of a body that is not streamed: close ends the body properly, as a proxy does, drop ends the connection,
// and reset resets it.
//
// As a program, it prints its URL and the cases as a line of JSON, and serves until its input ends. PUT /replies then
// sets the script, and GET /requests counts the requests since.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { ANSWER, cases, delays } from "./provider_cases.mjs";
import { PROTOCOLS, USAGE } from "./provider_protocols.mjs";

export async function serve() {
  let [replies, requests] = [[], 0];
  const script = (next) => ([replies, requests] = [[...next], 0]);

  const server = createServer({ noDelay: true, keepAliveTimeout: 0 }, async (request, response) => {
    if (request.url === "/requests") return response.end(String(requests));
    const body = await json(request);
    if (request.url === "/replies") return script(body), response.end();

    requests++;
    const protocol = Object.values(PROTOCOLS).find(({ path }) => path.test(request.url));
    const reply = protocol.lacksSignature(body) ? { status: 400 } : (replies.shift() ?? { status: 404 });
    if (reply.status) return refuse(response, protocol, reply);

    const streamed = body.stream || request.url.includes(":stream");
    response.writeHead(200, { "content-type": streamed ? "text/event-stream" : "application/json" });
    send(response, streamed ? [...protocol.events(reply, body)] : [JSON.stringify(protocol.body(reply))], reply);
  });

  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${server.address().port}`;
  return { url, script, requests: () => requests, close: () => server.close().closeAllConnections() };
}

function refuse(response, protocol, { status, headers, error, retryIn }) {
  const date = retryIn && { "retry-after": new Date(Date.now() + retryIn * 1000).toUTCString() };
  response.writeHead(status, { "content-type": "application/json", ...headers, ...date });
  response.end(JSON.stringify(protocol.errorBody(error, status)));
}

function send(response, events, { cut = "close", after = events.length }) {
  const whole = Math.floor(after);
  const last = Buffer.from(events[whole] ?? "");
  const part = last.subarray(0, last.length * (after % 1));
  const bytes = Buffer.concat([Buffer.from(events.slice(0, whole).join("")), part]);
  if (cut === "close") return response.end(bytes);

  response.flushHeaders();
  const { socket } = response;
  response.write(bytes, () => (cut === "reset" ? socket.resetAndDestroy() : socket.end()));
}

if (import.meta.main) {
  const { url, close } = await serve();
  const describe = (name) => [name, { plain: cases(name, false), streamed: cases(name, true), delays: delays(name) }];
  const protocols = Object.fromEntries(Object.keys(PROTOCOLS).map(describe));
  console.log(JSON.stringify({ url, protocols, answer: ANSWER, usage: USAGE }));
  process.stdin.resume().on("end", close);
}
