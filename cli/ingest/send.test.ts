import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { cloudEvent, type ParsedEvent, type PlainReceipt } from "../../sdk/index.ts";
import { createChecker } from "./checker.ts";
import { openLedger } from "./ledger.ts";
import { createOutageNotice } from "./outage.ts";
import { sendRecord } from "./send.ts";
import { stopOnSignals } from "../command/stop.ts";

const event: ParsedEvent = { event: cloudEvent({ id: "1", source: "/", type: "t", time: new Date() }) };
const nonsense: ParsedEvent = {
  violations: [{ field: "", description: "Invalid JSON.", reason: "MALFORMED" }],
};

test.for([
  ["20,000 invalid records", 20_000, 8, nonsense],
  ["64 MiB of events", 4, 16 * 1024 * 1024, event],
] as const)("holds at most %s while the oldest record is unfinished", async ([, count, size, parsed]) => {
  const folder = mkdtempSync(join(tmpdir(), "weir-send-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const files = { state: undefined, refused: join(folder, "refused"), isRefusedExplicit: true, url: "" };
  using ledger = openLedger(files);
  using stop = stopOnSignals();
  const receipt = Promise.withResolvers<PlainReceipt>();
  const publisher = { ready: () => Promise.resolve(), publish: () => receipt.promise };
  const to = {
    ledger,
    publisher,
    stop,
    checker: createChecker(() => {}),
    outage: createOutageNotice(process.stderr, ""),
  };
  const raw = Buffer.alloc(size, "x");
  const send = (what: ParsedEvent): Promise<void> =>
    sendRecord({ raw, line: 1, position: 0, parse: () => what }, to);

  await send(event);
  for (let sent = 1; sent < count; sent++) await send(parsed);
  let isTaken = false;
  const next = send(parsed).then(() => (isTaken = true));
  await turn();
  expect(isTaken).toBe(false);
  receipt.resolve({} as PlainReceipt);
  await next;
});
