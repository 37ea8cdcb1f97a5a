import { type SearchServer } from "../search/server.ts";
import { timed } from "../support/rounds.ts";
import { spreadOf } from "../support/statistics.ts";
import { type Queries } from "./queries.ts";
import { aggregate, answerOf, askSql, checkAnswer, type Question } from "./questions.ts";

const CALLS_PER_ROUND = 9;

/** The median time of a round of calls. `prepare` runs before each, and is not timed. */
export async function medianMs(
  client: SearchServer["client"],
  request: Parameters<typeof aggregate>[1],
  prepare?: () => Promise<unknown>,
): Promise<number> {
  const took: number[] = [];
  while (took.length < CALLS_PER_ROUND) {
    await prepare?.();
    took.push(await timed(1, () => aggregate(client, request)));
  }
  return spreadOf(took).median;
}

/** Throws unless a client gets the answer of plain SQL. It does nothing in a run without baselines. */
export async function checkAgainstSql(
  { db, against }: Pick<Queries, "db" | "against">,
  client: SearchServer["client"],
  question: Question,
): Promise<void> {
  if (against === undefined) return;
  checkAnswer(question, answerOf(await aggregate(client, question.request)), await askSql(db, question));
}
