import { loadavg } from "node:os";
import { parseArgs } from "node:util";

import { type Part } from "./platform.ts";
import { torture } from "./torture.ts";

// `npm run torture -- NAME`: a long fault-injection run that prints its results as JSON. It exits with 1 if an event
// was lost, duplicated, altered or invented, a poison record was not dead-lettered, an offset is unaccounted for, or a
// tail missed, repeated or reordered an event.

interface Torture {
  readonly events: number;
  readonly kills: number;
  readonly parts: readonly Part[];
  /** The number of poison records, as a fraction of the events. */
  readonly poison: number;
  readonly tails: number;
  readonly openWriter: boolean;
}

const TORTURES: Readonly<Record<string, Torture>> = {
  ingest: {
    events: 1_000_000,
    kills: 50,
    parts: ["server", "broker"],
    poison: 0,
    tails: 0,
    openWriter: false,
  },
  persist: {
    events: 1_000_000,
    kills: 100,
    parts: ["worker", "broker", "PostgreSQL"],
    poison: 0.01,
    tails: 0,
    openWriter: false,
  },
  tail: { events: 100_000, kills: 20, parts: ["worker", "server"], poison: 0, tails: 20, openWriter: true },
};

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { events: { type: "string" }, kills: { type: "string" }, seed: { type: "string" } },
});
const [name = ""] = positionals;
const chosen = Object.hasOwn(TORTURES, name) ? TORTURES[name] : undefined;
if (chosen === undefined) {
  process.stderr.write(
    `Usage: npm run torture -- NAME [--events N] [--kills N] [--seed N]. Choose from ${Object.keys(TORTURES).join(", ")}.\n`,
  );
  process.exit(2);
}
const events = Number(values.events ?? chosen.events);
const kills = Number(values.kills ?? chosen.kills);
const seed = Number(values.seed ?? Math.floor(Math.random() * 2 ** 31));
const result = await torture({
  events,
  poison: Math.round(events * chosen.poison),
  dataBytes: 300,
  kills,
  parts: chosen.parts,
  tails: chosen.tails,
  openWriter: chosen.openWriter,
  senders: "publisher",
  seed,
  say: (line) => void process.stderr.write(`${new Date().toISOString()} ${line}\n`),
});
const { poison, audit, tails } = result;
const problems = [
  [result.lost, result.doubled, result.altered, result.invented],
  [poison.lost, poison.unlettered, poison.invented],
].flat(2);
const isWell =
  problems.length === 0 &&
  result.acknowledged === events &&
  result.rows === events &&
  poison.acknowledged === Math.round(events * chosen.poison) &&
  audit.stored === events &&
  audit.deadLetters === poison.rows &&
  audit.unaccounted === 0 &&
  tails.complete === events &&
  tails.twice + tails.outOfOrder + tails.invented === 0;
const perSecond = Math.round(events / result.sendingSeconds);
process.stdout.write(
  `${JSON.stringify({ isWell, seed, ...result, perSecond, load: loadavg()[0] }, undefined, 2)}\n`,
);
process.exitCode = isWell ? 0 : 1;
