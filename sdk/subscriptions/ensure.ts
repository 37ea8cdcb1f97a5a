import { type CallOptions, type Client, Code, ConnectError } from "@connectrpc/connect";
import { checkNumber } from "../check-number.ts";
import { checkKeys } from "../checks.ts";
import type {
  GetSubscriptionResponse,
  Subscription,
  SubscriptionService,
} from "../gen/weir/v1/subscription_pb.ts";
import { log, warnOnce } from "../logger.ts";
import { weirErrorOf } from "../rpc/error.ts";
import { backoffMs, isRetryable } from "../rpc/retry.ts";
import type { ClientOptions } from "../rpc/transport.ts";
import { pause } from "../waits.ts";
import { type Declaration, findDifferences } from "./declaration.ts";

/** Options of `ensureSubscription`. */
export interface EnsureSubscriptionOptions {
  /**
   * With true, the call updates the given fields of an existing subscription. With false, a difference only causes a
   * warning. By default, the call rejects if the filter or a field that cannot change differs, and warns of other differences.
   */
  readonly update?: boolean | undefined;
  /** How long to retry while Weir is unavailable, in milliseconds. Default two minutes. */
  readonly retryForMs?: number | undefined;
  /** Aborting this signal rejects the call with the signal's reason. The subscription may have been created or updated. */
  readonly signal?: AbortSignal | undefined;
}

type Service = Client<typeof SubscriptionService>;

interface Outcome {
  readonly subscription?: Subscription | undefined;
  readonly warnings: readonly string[];
}

/** Another caller has written the subscription since it was read. */
const CONFLICTS: readonly unknown[] = ["SUBSCRIPTION_EXISTS", "ETAG_MISMATCH"];
/** Conflicts are retried this often even after `retryForMs`, because they are not an outage. */
const MIN_CONFLICT_RETRIES = 3;
/** The fields of a pull subscription that no update can change. */
const IMMUTABLE = ["ordered", "pull.coalesce"];

/** Implements `ensureSubscription`. Every retry begins by reading, so a write whose response was lost is not repeated. */
export async function ensureSubscription(
  service: Service,
  client: ClientOptions,
  declaration: Declaration,
  options: EnsureSubscriptionOptions = {},
): Promise<Subscription> {
  checkKeys(options, ["update", "retryForMs", "signal"]);
  const { update, retryForMs = 120_000, signal } = options;
  if (update !== undefined && typeof update !== "boolean")
    throw new TypeError("update must be true or false");
  checkNumber("retryForMs", retryForMs, { min: 0 });
  const { name } = declaration;
  const hasFreshTokens = typeof client.token === "function";
  const deadline = performance.now() + retryForMs;
  for (let failures = 0; ; failures += 1) {
    try {
      const { subscription, warnings } = await reconcile(
        service,
        declaration,
        update,
        signal ? { signal } : {},
      );
      for (const warning of warnings) log(client, "warn", `${name}: ${warning}`);
      return subscription!;
    } catch (thrown) {
      signal?.throwIfAborted();
      const error = weirErrorOf(thrown);
      if (error === undefined) throw thrown;
      const isConflict = CONFLICTS.includes(error.reason);
      if (isConflict && failures < MIN_CONFLICT_RETRIES) continue;
      const leftMs = deadline - performance.now();
      if (leftMs <= 0 || !(isConflict || isRetryable(error, { hasFreshTokens }))) throw thrown;
      warnOnce(client, `Could not ensure ${name}, and will retry: ${error.message}`);
      await pause(Math.min(leftMs, backoffMs(failures, error.retryAfterMs)), signal);
    }
  }
}

async function reconcile(
  service: Service,
  declaration: Declaration,
  update: boolean | undefined,
  call: CallOptions,
): Promise<Outcome> {
  const { name, request } = declaration;
  let stored: GetSubscriptionResponse;
  try {
    stored = await service.getSubscription({ name }, call);
  } catch (error) {
    if (weirErrorOf(error)?.reason !== "SUBSCRIPTION_NOT_FOUND") throw error;
    return await service.createSubscription(request, call);
  }
  const subscription = stored.subscription!;
  const paths = findDifferences(declaration, subscription);
  if (paths.length === 0) return { subscription, warnings: [] };
  if (paths.includes("pull"))
    throw refusal(`${name} exists, but is not a pull subscription. Choose another id.`);
  const fixed = paths.filter((path) => IMMUTABLE.includes(path)).join(" and ");
  if (update === undefined && fixed)
    throw refusal(
      `${name} differs from the declaration in ${fixed}, which cannot be changed. Choose another id, or pass { update: false } to use it as it is.`,
    );
  // It never updates unasked, because an old replica that restarts would restore its old filter.
  if (update === undefined && paths.includes("filter"))
    throw refusal(
      `${name} has another filter than the declaration. Pass { update: true } in your deploy step to change it, or { update: false } to use it as it is.`,
    );
  if (!update) {
    const warning = `These fields differ from the declaration, and were not changed: ${paths.join(", ")}. To change them, call ensureSubscription with { update: true } in your deploy step.`;
    return { subscription, warnings: [warning] };
  }
  const changes = { ...request.subscription!, name, etag: subscription.etag };
  return await service.updateSubscription({ subscription: changes, updateMask: { paths } }, call);
}

function refusal(message: string): ConnectError {
  return new ConnectError(message, Code.FailedPrecondition);
}
