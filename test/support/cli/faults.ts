import { tmpdir } from "node:os";
import { expect } from "vitest";

import { type Finding } from "#runtime/finding.ts";

import { type Weir } from "../weir.ts";
import { startCommand } from "./command.ts";

export const soon = { timeout: 90_000, interval: 500 };
/** The status of a Weir without problems. */
export const GREEN = { code: 0, problems: {} };

/** What `weir doctor` finds in one check of a Weir. */
export async function doctor(weir: Weir, check: string): Promise<Finding | undefined> {
  const env = {
    WEIR_KAFKA_BROKERS: weir.brokers,
    WEIR_DATABASE_URL: weir.databaseUrl,
    ...(weir.eventLog === "kafka" && {
      WEIR_TOPIC_EVENTS: weir.topic,
      WEIR_TOPIC_DEAD_LETTERS: weir.deadLetterTopic,
    }),
    WEIR_PERSIST_GROUP: weir.group,
  };
  const { stdout } = await startCommand(["doctor", "--json"], { cwd: tmpdir(), env }).ended;
  return (JSON.parse(stdout) as { findings: Finding[] }).findings.find((each) => each.check === check);
}

/** Matches a finding that is a problem with this text. */
export const problem = (text: string): object => ({
  status: "problem",
  message: expect.stringContaining(text) as string,
});
