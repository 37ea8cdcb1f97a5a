/** @module-tag kafka */
import { expect, test } from "vitest";

import { migrate } from "#event-store/setup.ts";
import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";

import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { erase, textOf, untilCompleted } from "../erasures/fixture.ts";
import { queryOnce } from "../faults/query.ts";
import { rejectionOf } from "../server/clients.ts";
import { silentLogger } from "../support/logger.ts";
import { install } from "./installation.ts";

test(
  "0.3.0 runs no erasure by text, not even as an erasure of its filter",
  { timeout: 240_000 },
  async () => {
    await using installation = await install("0.3.0");
    const { databaseUrl, env, released } = installation;
    await migrate({ url: databaseUrl, logger: silentLogger });
    await using current = await startDeliveryFixture({ databaseUrl, env, workers: false });
    const { erasures, search } = current.clients;
    const pull = await current.pull();
    const storing = await current.weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
    await pull.publish(...["Carol", "Dave", "Erin"].map((subject, id) => ({ id: `${id}`, subject })));
    await storing.stop();
    const filter = `source = "${pull.source}"`;
    const whole = async () =>
      (await search.searchEvents({ filter: `${filter} subject:*` })).events
        .map(({ cloudEvent }) => cloudEvent!.id)
        .toSorted();
    const request = { containing: { text: "carol", filter }, dryRun: false };
    const start = async (dryRun: boolean) =>
      (await erasures.startErasure({ ...request, dryRun })).erasure!.name;
    const [dryRun, cancelled, name] = [await start(true), await start(false), await start(false)];

    await using previous = await startDeliveryFixture({
      databaseUrl,
      env,
      workers: false,
      root: released.root,
    });
    const worker = await previous.weir.startWorker();
    expect(await rejectionOf(previous.clients.erasures.startErasure(request))).toMatchObject({
      reason: "INVALID_FILTER",
    });
    expect(await rejectionOf(erasures.startErasure(request))).toMatchObject({
      reason: "OLDER_VERSION_RUNNING",
    });
    // The old worker takes erasures in order, so it has passed over the others when this one completes.
    await erase(previous.clients, "subject = Erin");
    expect(await whole()).toEqual(["0", "1"]);
    for (const each of [dryRun, name])
      expect((await erasures.getErasure({ name: each })).erasure).toMatchObject({
        state: ErasureState.RUNNING,
        error: "",
        waitingFor: expect.stringContaining("No worker") as string,
      });
    await previous.clients.erasures.cancelErasure({ name: cancelled });
    await worker.stop();

    await current.weir.startWorker();
    await untilCompleted(current.clients, dryRun);
    expect((await untilCompleted(current.clients, name)).counts).toMatchObject({ events: 1n });
    expect(await whole()).toEqual(["1"]);
    for (const table of ["erasure", "audit_entry"])
      expect(textOf(await queryOnce(databaseUrl, `select * from admin.${table}`))).not.toContain("carol");
  },
);
