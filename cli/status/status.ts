import { createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions, isTenant } from "../command/connection.ts";
import { Code, hasCode, networkErrorMessage } from "../command/failure.ts";
import { jsonLine } from "../command/json.ts";
import { table } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";
import { openOutput } from "../output/output.ts";
import {
  type Check,
  needsPostgres,
  type Readiness,
  showReadiness,
  showStatus,
  showStorage,
} from "./checks.ts";

interface Options extends ConnectionOptions {
  readonly json?: true;
}

const TIMEOUT_MS = 10_000;
/** The checks take many round trips, which adds up with a distant database. */
const CHECKS_TIMEOUT_MS = 30_000;
/** The rows that scripts can rely on, even if the server returns no judgement. */
const JUDGED_PARTS = ["progress", "consumers", "dead letters", "outboxes", "subscriptions", "sources"];

/** Defines `weir status`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Check the server, its dependencies, whether work has stopped, storage, consumer groups, dead letters, outboxes, subscriptions and webhook sources. Parts that the token may not read are skipped.",
    )
    .option("--json", "print the checks as JSON")
    .connectionOptions("the scopes admin.read, subscriptions.read and sources.read")
    .exitCodes({
      0: "no problem was found",
      1: "something needs attention",
      2: "invalid arguments",
      3: "Weir is unreachable, or rejected the token",
    })
    .handler(status);
}

async function status(options: Options): Promise<number> {
  if (isTenant(options))
    throw new UsageError(
      "This command needs the operator's token. To check a tenant token, run `weir tenants whoami`.",
    );
  const { url, client } = connect(options, createWeirClient);
  let readiness: Readiness;
  try {
    readiness = await readReadiness(url);
  } catch (error) {
    process.stderr.write(`Cannot reach Weir at ${url}: ${networkErrorMessage(error as Error)}\n`);
    return 3;
  }
  const admin = await client.admin();
  const parts = await Promise.all([
    admin.accounting
      .getStorage({}, { timeoutMs: CHECKS_TIMEOUT_MS })
      .then(showStorage, (error) => [showFailure("storage", error, readiness)]),
    admin.status
      .getStatus({}, { timeoutMs: CHECKS_TIMEOUT_MS })
      .then(showStatus, (error) => JUDGED_PARTS.map((name) => showFailure(name, error, readiness))),
  ]);
  const judged = parts.flat();
  // A finding about a dependency says more than /readyz, so it takes that row.
  const first = showReadiness(readiness, judged).map(
    (row) => judged.find(({ name }) => name === row.name) ?? row,
  );
  const checks = [...new Set([...first, ...judged])];
  const ok = checks.every((check) => check.status !== "problem");
  const rows = checks.map((check) => [
    check.name,
    check.status,
    check.since ? `Since ${check.since}: ${check.detail}` : check.detail,
  ]);
  await openOutput().write(
    options.json ? jsonLine({ url, ok, checks }) : table(["PART ", "STATUS ", "DETAIL "], rows, ""),
  );
  return ok ? 0 : 1;
}

async function readReadiness(url: string): Promise<Readiness> {
  const response = await fetch(`${url.replace(/\/+$/, "")}/readyz`, {
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const body = (await response.json().catch(() => null)) as Partial<Readiness> | null;
  if (typeof body?.status === "string" && body.dependencies !== undefined) return body as Readiness;
  throw new Error(`/readyz returned status ${response.status} without a readiness report. Check the URL.`);
}

function showFailure(name: string, error: unknown, { dependencies }: Readiness): Check {
  const weirError = weirErrorOf(error);
  if (weirError === undefined || hasCode(weirError, Code.Unauthenticated)) throw error;
  const isOutage = weirError.reason === "DATABASE_UNAVAILABLE" || hasCode(weirError, Code.DeadlineExceeded);
  if (isOutage && dependencies["postgresql"]?.ready === false) return needsPostgres(name);
  const isDenied = hasCode(weirError, Code.PermissionDenied);
  return { name, status: isDenied ? "skipped" : "problem", detail: weirError.message };
}
