import { setTimeout as sleep } from "node:timers/promises";

import { checkOutReleased } from "../../test/support/programs/released.ts";
import { startClient } from "../support/child-task.ts";
import { type Installation } from "../support/installation.ts";
import { choose } from "../support/options.ts";
import { currentVersion, type Version, versionAt } from "../support/versions.ts";
import type { Load, LoadResult, Receiving, ServicesOptions } from "./services-task.ts";

/** Lets a turn include the acknowledgement of its last event. */
const SETTLE_MS = 150;

/** A producer and its consumers. Disposing of them deletes their subscription. */
export interface Services extends AsyncDisposable {
  /** Resolves when every event has arrived. */
  readonly send: (load: Load) => Promise<LoadResult>;
}

/** The versions that the flags choose, by name, with this checkout first. They last as long as the stack. */
export async function openVersions(
  flags: Readonly<Record<"versions" | "against", string>>,
  stack: AsyncDisposableStack,
): Promise<ReadonlyMap<string, Version>> {
  const chosen = choose(flags.versions, ["current", "released"], "versions");
  const versions = new Map<string, Version>();
  if (chosen.includes("current")) versions.set("current", await currentVersion());
  if (chosen.includes("released"))
    versions.set(flags.against, await versionAt(stack.use(await checkOutReleased(flags.against)).root));
  return versions;
}

/** Starts the services with a version's own SDK, on a new subscription. */
export async function startServices(
  { root }: Version,
  weir: Installation,
  { origin, subscription, ...receiving }: Receiving & { origin: "publish" | "outbox"; subscription: string },
): Promise<Services> {
  const child = await startClient("hop/services-task.ts", {
    ...receiving,
    root,
    baseUrl: `http://127.0.0.1:${weir.port}`,
    token: weir.token,
    subscription,
    outboxUrl: origin === "outbox" ? weir.outboxUrl : undefined,
  } satisfies ServicesOptions);
  return {
    send: async (load) => sleep(SETTLE_MS, (await child.ask(load)) as LoadResult),
    async [Symbol.asyncDispose]() {
      await child[Symbol.asyncDispose]();
      await weir.clients.subscriptions.deleteSubscription({ name: `subscriptions/${subscription}` });
    },
  };
}
