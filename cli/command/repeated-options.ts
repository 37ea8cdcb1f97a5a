import { type Command, type Option } from "commander";

import { collectsValues } from "./arguments.ts";
import { UsageError } from "./usage-error.ts";

const names = (list: string): readonly string[] => list.trim().split(/\s+/);

/**
 * The options that may be given again, which scripts do to override their own defaults. Never add one that selects
 * events, or that decides their identity or tenant.
 */
const REPEATABLE = names(`
  api-version ca-file chunk-size client-cert-file client-key-file concurrency content-type count data
  description display-name duration encoding event-type expected-count extra-secret-env extra-signature format
  forward-to host kept-headers last lease limit max-age max-in-flight max-per-second note oauth-audience
  oauth-client-id oauth-client-secret-env oauth-resource oauth-scope oauth-token-url out overlap port provider rate
  refused retry-delays secret secret-env signature signature-encoding signature-hash
  signature-header signature-value signed-text sqs sqs-access-key-id sqs-region sqs-secret-env sub svix-url
  template template-file time-zone timeout timestamp-header title token ttl url user-agent wait webhook
  webhook-env
`);

/** The same for names that can select events in other commands. */
const REPEATABLE_IN: Readonly<Record<string, readonly string[]>> = {
  "weir publish": names("id idempotency-key source subject time type"),
  "weir erase": ["reason"],
  "weir erasures apply": ["reason"],
  "weir types export": ["from"],
  "weir types generate": ["from"],
  // These commands print a position to add to the same command line, where it replaces an earlier one.
  "weir tail": ["cursor"],
  "weir export": ["resume"],
  "weir outbox snapshot": ["after"],
  "weir get": ["time"],
};

const COMMAS = ", and separate its values with commas";
const ADVICE: Readonly<Record<string, string>> = {
  filter: ", and join the conditions with AND or OR: --filter '(A) AND (B)'",
  containing: ", and start one erasure for each text",
  "kept-query-parameters": COMMAS,
  numbers: COMMAS,
  "retry-statuses": COMMAS,
  scope: COMMAS,
  types: COMMAS,
};

/**
 * Makes a second, different value of an option a UsageError, unless the option collects its values or is listed above.
 * Commander would keep only the last. The error quotes no value, because values can be private.
 */
export function rejectSecondValue(command: Command, path: string, option: Option): void {
  const name = option.name();
  if (collectsValues(option) || REPEATABLE.includes(name) || REPEATABLE_IN[path]?.includes(name)) return;
  const advice = ADVICE[name] ?? ", because only its last value would be used";
  const values = new Set<unknown>();
  command.on(`option:${name}`, (value: unknown) => {
    if (values.add(value).size > 1) throw new UsageError(`Give --${name} once${advice}.`);
  });
}
