import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { type Finding } from "#runtime/finding.ts";

import { silentLogger } from "../support/logger.ts";
import { isAtLeast, type Release } from "../support/programs/released.ts";
import { hasHistory } from "../support/repository.ts";
import { startWeir } from "../support/weir.ts";
import { install, runDoctor } from "./installation.ts";
import {
  eventTypes,
  publishers,
  revokedKey,
  sources,
  specialTenant,
  tenants,
  viewers,
} from "./stored/access.ts";
import { type Api, connect, connectReleased, type ReleasedSdk } from "./stored/api.ts";
import { erasures, runningErasure } from "./stored/erasures.ts";
import { backlog, causes, deadLetters, events, idempotencyKeys, resumeFile } from "./stored/events.ts";
import { type After, type Kind } from "./stored/kind.ts";
import { accounting, alerts } from "./stored/operations.ts";
import {
  ages,
  delays,
  expectations,
  filteredRecovery,
  order,
  pulls,
  recoveries,
  runningRecovery,
} from "./stored/pulls.ts";
import { rowGroups } from "./stored/row-groups.ts";
import { credentials, disabledWebhook, extraSignature, queues, webhooks } from "./stored/webhooks.ts";

// A release stores every kind of data that it has. After the upgrade, this checkout's SDK reads that data and uses it.

/** Written at the same time, while the release's workers run. */
const FINISHED: readonly Kind[] = [
  [events, rowGroups, idempotencyKeys, causes, deadLetters, erasures],
  [pulls, order, ages, delays, expectations, recoveries, filteredRecovery],
  [webhooks, disabledWebhook, credentials, extraSignature, queues],
  [publishers, revokedKey, eventTypes, tenants, specialTenant, viewers, sources, accounting],
].flat();
/** Written after its workers have stopped, and tested first, one at a time. No event is stored until the backlog's test has resumed storing. */
const UNFINISHED: readonly Kind[] = [alerts, backlog, resumeFile, runningRecovery, runningErasure];

/** Declares the tests of an upgrade from each version, on the calling file's event log. */
export function describeUpgrades(versions: readonly Release[]): void {
  describe.runIf(hasHistory()).each(versions)("after an upgrade from %s", (version) => {
    const has = ({ since }: Kind): boolean => isAtLeast(version, since);
    const [finished, unfinished] = [FINISHED.filter(has), UNFINISHED.filter(has)];
    const stack = new AsyncDisposableStack();
    let upgraded: Upgraded;
    beforeAll(async () => {
      upgraded = await writeAndUpgrade(version, finished, unfinished, stack);
    }, 240_000);
    afterAll(() => stack.disposeAsync(), 60_000);
    const expectToWork = (kind: Kind): Promise<void> => upgraded.tests.get(kind)!(upgraded.after);

    it("could run every check of `weir doctor` before the migration", () => {
      const { findingsBefore } = upgraded;
      expect(findingsBefore).toContainEqual(
        expect.objectContaining({ check: "PostgreSQL restore", status: "ok" }),
      );
      expect(findingsBefore.filter(({ message }) => message.startsWith("The check failed"))).toEqual([]);
    });
    for (const kind of finished.filter((each) => "read" in each))
      it(`reads ${kind.name}`, async () => {
        // An answer may have fields that the release did not have.
        expect([await upgraded.readAfter.get(kind)]).toMatchObject([await upgraded.readBefore.get(kind)]);
      });
    for (const kind of unfinished) it(`continues with ${kind.name}`, () => expectToWork(kind), 90_000);
    for (const kind of finished) it.concurrent(`works with ${kind.name}`, () => expectToWork(kind), 90_000);
  });
}

type Test = (after: After) => Promise<void>;
type Readings = ReadonlyMap<Kind, Promise<unknown>>;

interface Upgraded {
  readonly findingsBefore: readonly Finding[];
  readonly readBefore: Readings;
  readonly readAfter: Readings;
  readonly tests: ReadonlyMap<Kind, Test>;
  readonly after: After;
}

async function writeAndUpgrade(
  version: Release,
  finished: readonly Kind[],
  unfinished: readonly Kind[],
  stack: AsyncDisposableStack,
): Promise<Upgraded> {
  const installation = stack.use(await install(version, { WEIR_TENANT_ALLOWED_NETWORKS: "127.0.0.0/8" }));
  const { databaseUrl, env, released } = installation;
  const old = stack.use(await startWeir({ root: released.root, databaseUrl, env }));
  const oldWorker = await old.startWorker();
  const api = await connectReleased(released.root, old.baseUrl, await old.token());
  const sdk = (await import(join(released.root, "sdk/tail.ts"))) as ReleasedSdk;
  const tests = new Map<Kind, Test>();
  // A kind that cannot be written fails its own test, and leaves the others to run.
  const write = async (kind: Kind): Promise<void> => {
    const written = kind.write({ version, installation, weir: old, api, sdk, stack });
    tests.set(kind, await written.catch((error: unknown) => () => Promise.reject(error)));
  };
  await Promise.all(finished.map(write));
  await oldWorker.stop();
  for (const kind of unfinished) await write(kind);

  // No worker runs between the two readings, so only the upgrade can make them differ.
  const readBefore = await read(finished, api);
  await old.server.stop();
  const findingsBefore = await runDoctor(installation);
  await migrate({ url: databaseUrl, logger: silentLogger });
  const weir = stack.use(await startWeir({ databaseUrl, env }));
  const after = { weir, api: connect(weir.baseUrl, await weir.token()) };
  const readAfter = await read(finished, after.api);
  await weir.startWorker();
  return { findingsBefore, readBefore, readAfter, tests, after };
}

/** Reads one kind after another. A failure is left for that kind's test to report. */
async function read(kinds: readonly Kind[], api: Api): Promise<Readings> {
  const readings = new Map<Kind, Promise<unknown>>();
  for (const kind of kinds) {
    // A clone has a plain Uint8Array where one client returns a Buffer.
    readings.set(kind, Promise.resolve(kind.read?.(api)).then(structuredClone));
    await Promise.allSettled([readings.get(kind)]);
  }
  return readings;
}
