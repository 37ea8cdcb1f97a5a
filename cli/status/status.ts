import { type WeirAdminClient } from "../../sdk/admin.ts";
import { SubscriptionState, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { createWeirClient, weirErrorOf } from "../../sdk/index.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions, isTenant } from "../command/connection.ts";
import { Code, hasCode, networkErrorMessage } from "../command/failure.ts";
import { jsonLine } from "../command/json.ts";
import { table } from "../command/layout.ts";
import { readPages } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { openOutput } from "../output/output.ts";
import { listSubscriptions } from "../subscriptions/list.ts";
import {
  type Check,
  checkConsumers,
  checkDeadLetters,
  checkOutboxes,
  checkProgress,
  checkServer,
  checkSources,
  checkStorage,
  checkSubscriptions,
  isPostgresDown,
  needsPostgres,
  type Readiness,
} from "./checks.ts";

interface Options extends ConnectionOptions {
  readonly json?: true;
}

const TIMEOUT_MS = 10_000;

/** Defines `weir status`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Check the server, its dependencies, whether work has stopped, storage, consumer groups, dead letters, outboxes, subscriptions and sources. Parts that the token may not read are skipped.",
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
  const failed = (name: string) => failedCheck(name, readiness);
  const parts = await Promise.all([
    admin.status.listProblems({}).then(({ problems }) => checkProgress(problems), failed("progress")),
    admin.accounting.getStorage({}).then(checkStorage, failed("storage")),
    admin.consumers.listConsumers({}).then(({ consumers }) => checkConsumers(consumers), failed("consumers")),
    admin.deadLetters.getDeadLetterDepth({}).then(checkDeadLetters, failed("dead letters")),
    admin.outboxes.listOutboxes({}).then(({ outboxes }) => checkOutboxes(outboxes), failed("outboxes")),
    readSubscriptions(client).catch(failed("subscriptions")),
    readSources(admin).catch(failed("sources")),
  ]);
  const others = parts.flat();
  // Both can report on PostgreSQL, and the later one knows more.
  const own = checkServer(readiness).filter(({ name }) => !others.some((other) => other.name === name));
  const checks = [...own, ...others];
  const ok = checks.every((check) => check.status !== "problem");
  const rows = checks.map((check) => [check.name, check.status, check.detail]);
  await openOutput().write(
    options.json ? jsonLine({ url, ok, checks }) : table(["PART ", "STATUS ", "DETAIL "], rows, ""),
  );
  return ok ? 0 : 1;
}

async function readSubscriptions(client: WeirDeliveryClient): Promise<Check[]> {
  const first = await client.subscriptions.listSubscriptions({ pageSize: 200 });
  if (first.nextPageToken === "") return checkSubscriptions(first.subscriptions, first.totalSize);
  const failing = await listSubscriptions(client, { failing: true });
  const paused = await listSubscriptions(client, { state: SubscriptionState.PAUSED });
  return checkSubscriptions([...failing.items, ...paused.items], first.totalSize);
}

async function readSources(admin: WeirAdminClient): Promise<Check[]> {
  const { items } = await readPages(Infinity, async (page) => {
    const { sources, nextPageToken } = await admin.sources.listSources(page);
    return [sources, nextPageToken];
  });
  return checkSources(items);
}

async function readReadiness(url: string): Promise<Readiness> {
  const response = await fetch(`${url.replace(/\/+$/, "")}/readyz`, {
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const body = (await response.json().catch(() => null)) as Partial<Readiness> | null;
  if (typeof body?.status === "string" && body.dependencies !== undefined) return body as Readiness;
  throw new Error(`/readyz returned status ${response.status} without a readiness report. Check the URL.`);
}

function failedCheck(name: string, readiness: Readiness): (error: unknown) => Check[] {
  return (error) => {
    const weirError = weirErrorOf(error);
    if (weirError === undefined || hasCode(weirError, Code.Unauthenticated)) throw error;
    if (weirError.reason === "DATABASE_UNAVAILABLE" && isPostgresDown(readiness))
      return [needsPostgres(name)];
    const isSkipped = hasCode(weirError, Code.PermissionDenied, Code.Unimplemented);
    return [{ name, status: isSkipped ? "skipped" : "problem", detail: weirError.message }];
  };
}
