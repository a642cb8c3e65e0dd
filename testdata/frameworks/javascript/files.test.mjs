import { convertToModelMessages } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { z } from "zod";
import { Chat, testAll, user } from "./chat.mjs";
import { Files } from "./postrider/index.js";

const folder = mkdtempSync(join(tmpdir(), "files-"));
after(() => rmSync(folder, { recursive: true }));

const files = new Files(folder);
const PDF = randomBytes(3 << 20);
const mediaType = "application/pdf";
const attached = (data) => [user([{ type: "file", mediaType, data }])];
const hasPDF = (request) => JSON.stringify(request).includes(PDF.toString("base64"));
const sizeOf = ({ sim, run }) => JSON.stringify(sim.state(run)).length;

testAll("only a request loads an attached file, in each form of its reference", async (chatOf, t) => {
  const reference = await files.save(PDF, "Invoice.PDF");
  const read = t.mock.method(files, "read");
  const fromUI = await convertToModelMessages([{ role: "user", parts: [{ type: "file", mediaType, url: reference }] }]);

  for (const messages of [
    attached(reference),
    attached({ type: "url", url: reference }),
    JSON.parse(JSON.stringify(fromUI)),
  ]) {
    read.mock.resetCalls();
    const tools = { look: { inputSchema: z.object({}), execute: () => "ok" } };
    const chat = chatOf({ tools }, [{ look: {} }], { files, concurrent: false });
    assert.equal((await chat.turn(messages)).text, "done");
    assert.deepEqual([chat.requests.map(hasPDF), read.mock.callCount()], [[true, true], 2]);
    assert.ok(sizeOf(chat) < 10_000);
  }
});

testAll("text is never expanded, and a wrong reference is an error", async (chatOf) => {
  const reference = await files.save(PDF, "a.pdf");
  const chat = chatOf({}, [], { files });
  await chat.turn([user(reference)]);
  assert.deepEqual(chat.requests.map(hasPDF), [false]);

  for (const wrong of ["postrider-file:../secret.pdf", `postrider-file:${"0".repeat(64)}.pdf`]) {
    assert.equal((await chat.turn(attached(wrong))).code, "file_missing");
  }

  const without = chatOf({}, [], { unattended: false });
  await assert.rejects(without.turn(attached(reference)), /needs the option files/);
});

test("the file part of a tool's result reaches the model, also in the next turn", async () => {
  const part = (data) => ({ type: "file", mediaType, data });
  const toModelOutput = ({ output }) => ({ type: "content", value: [output.scan] });
  const reference = await files.save(PDF, "a.pdf");

  for (const scan of [
    { execute: () => part(PDF) },
    { execute: () => [{ type: "text", text: "here" }, part({ type: "data", data: PDF.toString("base64") })] },
    { execute: () => ({ scan: part(new Uint8Array(PDF).buffer) }), toModelOutput },
    {
      execute: () => reference,
      toModelOutput: ({ output: url }) => toModelOutput({ output: { scan: part({ type: "url", url }) } }),
    },
  ]) {
    const replies = [{ type: "tool-call", toolCallId: "c", toolName: "scan", input: "{}" }];
    const doGenerate = async () => ({
      content: [replies.shift() ?? { type: "text", text: "done" }],
      finishReason: { unified: "stop" },
      usage: { inputTokens: {}, outputTokens: {} },
    });
    const model = new MockLanguageModelV4({ doGenerate });
    const chat = new Chat("agent.generate", { model, tools: { scan: { inputSchema: z.object({}), ...scan } } }, [], {
      files,
    });

    const { messages } = await chat.turn();
    assert.ok(sizeOf(chat) < 10_000);
    await chat.turn([...messages, user("again")]);

    const sent = model.doGenerateCalls.slice(1).map(({ prompt }) => prompt[2].content[0].output.value.at(-1).data.data);
    assert.deepEqual(
      sent.map((data) => PDF.equals(data)),
      [true, true],
    );
  }
});
