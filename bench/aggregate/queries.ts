import { type Database } from "#postgres/db/pool.ts";

import { type Stats } from "../../sdk/index.ts";
import { checkOutReleased } from "../../test/support/programs/released.ts";
import { type SearchServer, startSearchServer } from "../search/server.ts";
import { type SearchStore } from "../search/store.ts";
import { peakMebibytes } from "../support/process-usage.ts";
import { describeSpread, printRow } from "../support/report.ts";
import { alternate, ratiosOf } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import {
  aggregate,
  ALL,
  type Answer,
  answerOf,
  askSql,
  checkAnswer,
  type Question,
  SCAN,
  SUMS,
} from "./questions.ts";

/** What the measurements of queries share. */
export interface Queries {
  readonly store: SearchStore;
  readonly db: Database;
  readonly rounds: number;
  /** The commit to compare with. Undefined skips every baseline, and so the check of the answers. */
  readonly against: string | undefined;
}

interface Timed {
  readonly ms: number;
  readonly answer: Answer;
}

interface Baseline {
  readonly whose: string;
  readonly ask: () => Promise<Timed>;
}

/** A round repeats a quick call for this long, and takes the median. */
const ROUND_MS = 400;
const COLD_TARGET = 20;

/** Times each sum on one warm server, in turns with plain SQL. */
export async function measureSums(queries: Queries): Promise<void> {
  await using server = await startSearchServer(queries.store);
  for (const question of SUMS) {
    async function askRepeatedly(): Promise<Timed> {
      const calls: Timed[] = [];
      for (const until = performance.now() + ROUND_MS; performance.now() < until;)
        calls.push(await ask(server, question));
      return { answer: calls.at(-1)!.answer, ms: spreadOf(calls.map(({ ms }) => ms)).median };
    }
    await compare(queries, question, askRepeatedly, plainSql(queries, question), () =>
      peakMebibytes(server.pid),
    );
  }
}

/** Times the first call of a new server. PostgreSQL keeps running, so its buffers are warm for both. */
export async function measureCold(queries: Queries): Promise<void> {
  let peak = 0;
  async function askNewServer(): Promise<Timed> {
    await using server = await startSearchServer(queries.store);
    const timed = await ask(server, ALL);
    peak = Math.max(peak, peakMebibytes(server.pid));
    return timed;
  }
  const question = { ...ALL, what: `${ALL.what}, on a server that has just started`, target: COLD_TARGET };
  await compare(queries, question, askNewServer, plainSql(queries, ALL), () => peak);
}

/** Times a scan in turns with the release's `weir stats`, whose own server reads the same database. */
export async function measureScan(queries: Queries): Promise<void> {
  const { against, db } = queries;
  await using stack = new AsyncDisposableStack();
  const server = stack.use(await startSearchServer(queries.store));
  let baseline: Baseline | undefined;
  if (against !== undefined) {
    const checkout = stack.use(await checkOutReleased(against));
    const { baseUrl, token } = stack.use(await startSearchServer(queries.store, { root: checkout.root }));
    const args = ["stats", "--json", "--sum", SCAN.request.sum, "--by", ...SCAN.request.groupBy];
    const expected = await askSql(db, SCAN);
    const askRelease = async (): Promise<Timed> => {
      const began = performance.now();
      const printed = await checkout
        .run("cli/weir.mjs", args, { WEIR_URL: baseUrl, WEIR_TOKEN: token })
        .catch(outputIfIncomplete);
      const ms = performance.now() - began;
      const { groups } = JSON.parse(printed) as Stats;
      checkAnswer(SCAN, new Map(groups.map(({ key, count, sum }) => [key[0]!, `${count} ${sum}`])), expected);
      return { ms, answer: expected };
    };
    baseline = { whose: `for weir stats at ${against}`, ask: askRelease };
  }
  await compare(
    queries,
    SCAN,
    () => ask(server, SCAN),
    baseline,
    () => peakMebibytes(server.pid),
  );
}

/** Many events lack the summed field, so `weir stats` prints its result and then exits with this code. */
const INCOMPLETE_EXIT_CODE = 4;

function outputIfIncomplete(error: Error & { readonly code?: unknown; readonly stdout: string }): string {
  if (error.code !== INCOMPLETE_EXIT_CODE) throw error;
  return error.stdout;
}

async function ask({ client }: SearchServer, { request }: Question): Promise<Timed> {
  const began = performance.now();
  const result = await aggregate(client, request);
  return { ms: performance.now() - began, answer: answerOf(result) };
}

function plainSql({ db, against }: Queries, question: Question): Baseline | undefined {
  if (against === undefined) return undefined;
  return {
    whose: "in plain SQL",
    async ask() {
      const began = performance.now();
      const answer = await askSql(db, question);
      return { ms: performance.now() - began, answer };
    },
  };
}

async function compare(
  { rounds }: Queries,
  question: Question,
  askWeir: () => Promise<Timed>,
  baseline: Baseline | undefined,
  readPeak: () => number,
): Promise<void> {
  const contenders = { ours: askWeir, theirs: async () => await baseline?.ask() };
  const results = (await alternate(rounds, contenders)) as { ours: Timed[]; theirs: (Timed | undefined)[] };
  for (const [round, expected] of results.theirs.entries())
    if (expected) checkAnswer(question, results.ours[round]!.answer, expected.answer);
  const [ours, theirs] = [results.ours.map(({ ms }) => ms), results.theirs.flatMap((each) => each?.ms ?? [])];
  const ratio = baseline && ratiosOf(theirs, ours);
  const target = ratio && question.target;
  const groups = results.ours[0]!.answer.size.toLocaleString("en");
  printRow({
    what: question.what,
    measured: `${describeSpread(spreadOf(ours), 1)} ms`,
    baseline: baseline && `${describeSpread(spreadOf(theirs), 1)} ms ${baseline.whose}`,
    ratio: ratio ? `${describeSpread(ratio, 1)} times as fast` : "–",
    target: target === undefined ? "none" : `≥ ${target}`,
    isMet: target === undefined || ratio!.median >= target,
    notes: [`${groups} groups; the server's peak memory so far: ${Math.round(readPeak())} MiB`],
  });
}
