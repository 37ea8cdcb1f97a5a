import { parseArgs } from "node:util";

import { createClient } from "@connectrpc/connect";

import { SEARCH_SETTINGS } from "#event-store/postgres/index.ts";
import { TenantService } from "#gen/weir/v1/tenant_pb.ts";

import { positive } from "../support/options.ts";
import { describeLoad } from "../support/report.ts";
import { spreadOf } from "../support/statistics.ts";
import { type Call, CALLS, DAYS, type Viewer } from "./large-calls.ts";
import { STORE_CALLS } from "./large-store-calls.ts";
import { connect, type SearchServer, startSearchServer } from "./server.ts";
import { openSearchStore } from "./store.ts";

// `npm run bench -- large`: times the calls that could slow down as the store grows. Run it at two sizes, and compare.

/** After its first call, a case is repeated this often, unless that takes longer than {@link CASE_MS}. */
const REPEATS = 5;
const CASE_MS = 2_000;
/** A first call that takes longer is not repeated. */
const MAX_REPEATED_MS = 20_000;

/** Runs the benchmark with the command-line arguments that follow its name. */
export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      events: { type: "string", default: "1000000" },
      only: { type: "string", default: "" },
    },
  });
  const events = positive(values, "events");
  const isChosen = ({ what }: { readonly what: string }): boolean => new RegExp(values.only).test(what);
  await using store = await openSearchStore(events, DAYS);
  process.stdout.write(`${events.toLocaleString("en")} events of ${DAYS} days; load ${describeLoad()}\n`);
  process.stdout.write(`${"first ms".padStart(9)}${"then ms".padStart(9)}\n`);
  const calls = CALLS.filter(isChosen);
  if (calls.length > 0) {
    await using server = await startSearchServer(store);
    for (const call of calls) await measureCall(server, call, events);
  }
  await using db = store.open({ poolSize: 2, settings: SEARCH_SETTINGS });
  for (const { what, call } of STORE_CALLS.filter(isChosen)) await measure(what, () => call(db, events));
}

async function measureCall(
  server: SearchServer,
  { what, viewer, call }: Call,
  events: number,
): Promise<void> {
  const token = viewer === undefined ? server.token : await createViewerToken(server, viewer);
  const transport = connect(server.baseUrl, token);
  await measure(what, (nth) => call({ transport, events, nth }));
}

/** A token may make only ten calls a second, so each case has its own. */
async function createViewerToken({ baseUrl, token }: SearchServer, viewer: Viewer): Promise<string> {
  const tenants = createClient(TenantService, connect(baseUrl, token));
  const { secret } = await tenants.createViewerToken(viewer);
  return secret;
}

/** Prints the time of the first call, the median of the later ones, and what the last one found or why it failed. */
async function measure(what: string, call: (nth: number) => Promise<string>): Promise<void> {
  const took: number[] = [];
  let outcome = "";
  let until = Infinity;
  while (took.length <= REPEATS && performance.now() < until) {
    const began = performance.now();
    outcome = await call(took.length).catch((error: unknown) => `FAILED: ${String(error).slice(0, 100)}`);
    took.push(performance.now() - began);
    if (took[0]! > MAX_REPEATED_MS) break;
    until = Math.min(until, performance.now() + CASE_MS);
  }
  const later = took.length > 1 ? spreadOf(took.slice(1)).median.toFixed(0) : "-";
  const times = [took[0]!.toFixed(0), later].map((ms) => ms.padStart(9));
  process.stdout.write(`${times.join("")}  ${what}${outcome && ` (${outcome})`}\n`);
}
