import { timestampNow } from "@bufbuild/protobuf/wkt";
import { describe, expect, it } from "vitest";

import { AttemptOutcome, DeliveryGrouping, DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { summarizeDeliveries } from "#postgres/deliveries/summary/summary.ts";
import { eraseDeliveries } from "#postgres/erasures/deliveries.ts";
import { findSubscription } from "#postgres/subscriptions/read.ts";

import { describeDelivery } from "../../cli/journey/deliveries.ts";
import { toMicros } from "../../server/rpc/mappers.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { createSubscriber } from "../support/deliveries/subscriber.ts";
import { type DeliveryFixture, millis, type TestSubscription } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";

const RETRY_IN_AN_HOUR = { retry: { delays: [millis(3_600_000)] } };

/** Tests summaries, selections and trends on the Weir of the calling file. */
export function testSummaries(fixtureOf: () => DeliveryFixture): void {
  const api = () => fixtureOf().clients.deliveries;
  const summarize = async (
    { name }: Pick<TestSubscription, "name">,
    by: DeliveryGrouping = DeliveryGrouping.ERROR,
    client = api(),
  ) => (await client.summarizeDeliveries({ subscription: name, by })).groups;
  const clientsWith = async (scope: string) =>
    createClients(fixtureOf().weir.baseUrl, await fixtureOf().weir.token({ scope }));

  async function weir(words: string) {
    const { weir: server } = fixtureOf();
    return runWithEnv({ WEIR_URL: server.baseUrl, WEIR_TOKEN: await server.token() }, words.split(" "));
  }

  /** Publishes an event and pulls it. It is acknowledged, unless it is nacked or rejected with an error. */
  async function handle(
    queue: TestSubscription,
    id: string,
    { nack = "", reject = "", consumer = "", consumerVersion = "" } = {},
  ) {
    await queue.publish(id);
    const subscription = queue.name;
    const { deliveries } = await api().pullDeliveries({ subscription, consumer, consumerVersion });
    const request = { subscription, ackIds: deliveries.map(({ ackId }) => ackId) };
    if (nack) await api().nackDeliveries({ ...request, error: nack });
    else if (reject) await api().rejectDeliveries({ ...request, error: reject });
    else await api().ackDeliveries(request);
  }

  const pullIds = async ({ name }: TestSubscription) =>
    (await api().pullDeliveries({ subscription: name })).deliveries
      .map(({ event }) => event!.cloudEvent!.id)
      .toSorted();

  describe("a summary by error", () => {
    it("joins errors that differ only in ids and numbers, and one recovery sends a group in both states", async () => {
      const queue = await fixtureOf().pull({}, RETRY_IN_AN_HOUR);
      await handle(queue, "a", { nack: "No customer 7 (ada@example.com) after 1,024.5 ms" });
      await handle(queue, "b", { reject: `No customer ${crypto.randomUUID()} (bob@example.org) after 3 ms` });
      await handle(queue, "c", { reject: "No customer cus_NffrFeUfNV (c@d.e) after 20 ms" });
      await handle(queue, "d", { nack: "No product 7" });
      await handle(queue, "e", { reject: "No price 7" });
      await handle(queue, "f");

      const [largest, ...others] = await summarize(queue);
      const [first, last] = [await queue.delivery("a"), await queue.delivery("c")];
      expect(largest).toMatchObject({
        count: 3,
        retrying: 1,
        failed: 2,
        firstTime: first.lastAttempt!.time,
        lastTime: last.lastAttempt!.time,
        sample: { name: last.name, lastAttempt: { error: last.lastAttempt!.error } },
      });
      expect(others.map(({ count }) => count)).toEqual([1, 1]);
      const { stdout } = await weir(`deliveries list ${queue.name} --error ${largest!.key}`);
      expect(stdout.match(/:\w$/gm)).toEqual([":c", ":b", ":a"]);

      const request = {
        subscription: queue.name,
        selection: { error: largest!.key },
        mode: RecoveryMode.FAILED,
      };
      const counts = { retried: 3n, cancelled: 0n };
      expect((await api().recoverSelectedDeliveries(request)).recovery).toMatchObject({
        dryRun: true,
        counts,
      });
      expect(await pullIds(queue)).toEqual([]);
      const { recovery } = await api().recoverSelectedDeliveries({ ...request, dryRun: false });
      expect(await untilCompleted(fixtureOf().clients, recovery!)).toMatchObject({
        counts,
        selection: request.selection,
      });
      expect(await pullIds(queue)).toEqual(["a", "b", "c"]);
    });

    it("tells the statuses in a handler's errors apart", async () => {
      const queue = await fixtureOf().pull();
      for (const [index, status] of [422, 422, 503].entries())
        await handle(queue, `e${index}`, { reject: `Request failed with status code ${status}` });
      expect((await summarize(queue)).map(({ count }) => count)).toEqual([2, 1]);
    });

    it.each([
      ["RecoverDeliveries", { selection: { error: "a" } }, "selection"],
      ["CancelDeliveries", { all: true, overdue: true }, "overdue"],
      ["RecoverSelectedDeliveries", { selection: { consumer: "a", version: "b" } }, "version"],
    ])("cannot be acted on by %s with the JSON %j", async (method, fields, key) => {
      const { weir: server } = fixtureOf();
      const response = await fetch(`${server.baseUrl}/weir.v1.DeliveryService/${method}`, {
        method: "POST",
        headers: { authorization: `Bearer ${await server.token()}`, "content-type": "application/json" },
        body: JSON.stringify({ subscription: "subscriptions/a", ...fields }),
      });
      expect(await response.json()).toMatchObject({
        code: "invalid_argument",
        message: expect.stringContaining(`"${key}"`),
      });
    });

    it("tells a webhook's statuses apart, and retries only the waiting deliveries of one", async () => {
      await using receiver = await startReceiver(({ eventId }) => Number(eventId.slice(0, 3)));
      const hook = await fixtureOf().webhook({ url: receiver.url }, RETRY_IN_AN_HOUR);
      await hook.publish("422-a", "422-b", "400", "500", "502");
      const seen = async () =>
        (await summarize(hook))
          .map(({ count, sample }) => `${sample!.lastAttempt!.httpStatus} × ${count}`)
          .toSorted();
      await expect.poll(seen).toEqual(["400 × 1", "422 × 2", "500 × 1", "502 × 1"]);
      const { key } = (await summarize(hook)).find(({ sample }) => sample!.lastAttempt!.httpStatus === 500)!;
      expect((await weir(`deliveries summary ${hook.name}`)).stdout).toMatch(
        new RegExp(`^${key} +1 +1 +0 .* HTTP 500`, "m"),
      );

      receiver.respond = () => 200;
      expect((await weir(`subscriptions retry-now ${hook.name} --error ${key}`)).stdout).toContain(
        "brought forward: 1.",
      );
      await hook.until("500", "DELIVERED");
      expect((await hook.delivery("502")).state).toBe(DeliveryState.RETRYING);
    });

    it("tells nothing of a client's errors without events.read, nor after an erasure", async () => {
      const queue = await fixtureOf().pull();
      await handle(queue, "a", { reject: "Ada is \u001b[2Jbroke" });
      await handle(queue, "b", { reject: "Bob is rich" });
      const keys = (await summarize(queue)).map(({ key }) => key);
      expect((await weir(`deliveries summary ${queue.name}`)).stdout).not.toContain("\u001b");

      const { deliveries: reader } = await clientsWith("subscriptions.read");
      expect(await summarize(queue, DeliveryGrouping.ERROR, reader)).toMatchObject([
        { count: 2, sample: { lastAttempt: { error: "The client reported an error." } } },
      ]);
      for (const error of keys)
        expect(
          (await reader.listDeliveries({ parent: queue.name, selection: { error } })).deliveries,
        ).toEqual([]);

      await using db = openDatabase(fixtureOf().weir.databaseUrl);
      const occurredAt = toMicros((await queue.delivery("a")).eventTime!)!;
      await eraseDeliveries(db, [{ source: queue.source, eventId: "a", occurredAt }]);
      expect(await summarize(queue)).toMatchObject([{ sample: { lastAttempt: { error: "Bob is rich" } } }]);
    });

    it("says if it is partial, and reads failures first", async () => {
      const queue = await fixtureOf().pull();
      await handle(queue, "a", { reject: "no", consumer: "old" });
      for (const id of ["b", "c"]) await handle(queue, id, { consumer: id });
      await using db = openDatabase(fixtureOf().weir.databaseUrl);
      const restriction = { tenant: undefined };
      const { key } = (await findSubscription(db, { id: queue.source.slice(1), restriction }))!;
      const within = (limit: number) =>
        summarizeDeliveries(db, { subscription: key, restriction, by: "CONSUMER", selection: {}, limit });
      expect(await within(2)).toMatchObject({ partial: true, groups: [{ key: "c" }, { key: "old" }] });
      expect(await within(3)).toMatchObject({ partial: false, groups: [{}, {}, {}] });
    });
  });

  describe("a skipped duplicate", () => {
    it.each(["ackDeliveries", "pullDeliveries"] as const)(
      "is recorded by %s, and shown by the CLI",
      async (method) => {
        const queue = await fixtureOf().pull();
        await queue.publish("handled");
        await queue.publish("duplicate");
        const subscription = queue.name;
        const { deliveries } = await api().pullDeliveries({ subscription, consumer: "billing" });
        const ackIds = deliveries.map(({ ackId }) => ackId);
        const skippedAckIds = ackIds.slice(1);
        await expect(api()[method]({ subscription, skippedAckIds })).rejects.toThrow("in ack_ids too");
        await api()[method]({ subscription, ackIds, skippedAckIds });

        const { name, event, attempts } = await queue.delivery("duplicate");
        expect(attempts).toMatchObject([{ outcome: AttemptOutcome.SUCCEEDED, skipped: true }]);
        expect((await queue.delivery("handled")).attempts).toMatchObject([{ skipped: false }]);
        expect((await weir(`where ${event}`)).stdout).toContain('"skipped":true');
        expect(describeDelivery(await queue.delivery("duplicate"))).toContain("Skipped, because the inbox");
        for (const command of [`get ${name}`, `list ${subscription}`])
          expect((await weir(`deliveries ${command}`)).stdout).toContain("skipped by the inbox");
        expect((await weir(`deliveries summary ${subscription} --by consumer`)).stdout).toMatch(
          /DELIVERED +OF WHICH SKIPPED.*\nbilling +2 +2 +1 +0 +0 /,
        );
      },
    );
  });

  describe("who handled a delivery", () => {
    it("is kept for an expired lease too, and shown only with subscriptions.read", async () => {
      const queue = await fixtureOf().pull({ lease: millis(1_000) }, { retry: { delays: [millis(0)] } });
      await queue.publish("a");
      const subscription = queue.name;
      await api().pullDeliveries({ subscription, consumer: "laptop", consumerVersion: "dev" });
      const { deliveries } = await api().pullDeliveries({
        subscription,
        consumer: "billing-1",
        wait: millis(25_000),
      });
      await api().ackDeliveries({ subscription, ackIds: [deliveries[0]!.ackId] });

      const { attempts, event } = await queue.delivery("a");
      expect(attempts).toMatchObject([
        { outcome: AttemptOutcome.RETRYABLE, consumer: "laptop", consumerVersion: "dev", principal: "alice" },
        { outcome: AttemptOutcome.SUCCEEDED, consumer: "billing-1", consumerVersion: "", principal: "alice" },
      ]);
      expect((await weir(`where ${event}`)).stdout).toContain(
        '"consumer":"laptop","consumerVersion":"dev","principal":"alice"',
      );
      const { stations } = await (await clientsWith("events.read")).search.getEventJourney({ name: event });
      const nobody = { consumer: "", consumerVersion: "", principal: "" };
      expect(
        stations.flatMap(({ station }) => (station.case === "delivery" ? station.value.attempts : [])),
      ).toMatchObject([nobody, nobody]);
    });

    it("has no principal for a tenant", async () => {
      const { clients } = fixtureOf();
      await clients.eventTypes.updateEventType({
        eventType: { name: "eventTypes/summarized", public: true },
        updateMask: { paths: ["public"] },
      });
      const tenant = await createSubscriber(fixtureOf());
      await tenant.subscribe();
      const [event] = await tenant.publish("summarized");
      const { deliveries } = await api().pullDeliveries({ subscription: tenant.main, consumer: "support" });
      await api().ackDeliveries({ subscription: tenant.main, ackIds: [deliveries[0]!.ackId] });

      const groupsOf = (client = api()) =>
        summarize({ name: tenant.main }, DeliveryGrouping.CONSUMER, client);
      expect(await groupsOf()).toMatchObject([{ sample: { lastAttempt: { principal: "alice" } } }]);
      expect(await groupsOf(tenant.deliveries)).toMatchObject([
        { key: "support", sample: { lastAttempt: { principal: "" } } },
      ]);
      const { stations } = await tenant.search.getEventJourney({ name: event! });
      expect(stations.at(-1)!.station.value).toMatchObject({
        attempts: [{ consumer: "support", principal: "" }],
      });
    });

    it.each([
      ["old nack, new skip", "old"],
      ["old release, new skip", "old"],
      ["old backoff, new skip", "old"],
      ["old release, new release, new skip", "old new"],
      ["old release, new ack", "new"],
      ["old ack, new skip, new skip", "old"],
      ["old release, old nack, new ack, old skip", "new"],
      ["new skip", "new"],
    ])("after %s, a delivery is selected for the versions: %s", async (history, expected) => {
      const queue = await fixtureOf().pull({}, RETRY_IN_AN_HOUR);
      const subscription = queue.name;
      await queue.publish("a");
      for (const step of history.split(", ")) {
        const [consumerVersion, action] = step.split(" ") as [string, string];
        const { name, endTime } = await queue.delivery("a");
        if (endTime) await api().retryDelivery({ name });
        const { deliveries } = await api().pullDeliveries({
          subscription,
          consumerVersion,
          wait: millis(10_000),
        });
        const request = { subscription, ackIds: [deliveries[0]!.ackId] };
        if (action === "nack") await api().nackDeliveries({ ...request, delay: millis(1) });
        else if (action === "release") await api().releaseDeliveries(request);
        else if (action === "backoff") await api().releaseDeliveries({ ...request, backoff: millis(1) });
        else
          await api().ackDeliveries({ ...request, skippedAckIds: action === "skip" ? request.ackIds : [] });
      }
      for (const consumerVersion of ["old", "new"]) {
        const { deliveries } = await api().listDeliveries({
          parent: subscription,
          selection: { consumerVersion },
        });
        expect(deliveries).toHaveLength(expected.includes(consumerVersion) ? 1 : 0);
      }
    });

    it("selects the same deliveries in a summary, a list and a recovery, as does the time of finishing", async () => {
      const queue = await fixtureOf().pull();
      await handle(queue, "a", { consumer: "billing-1", consumerVersion: "good" });
      const finishedSince = timestampNow();
      await handle(queue, "b", { consumer: "billing-2", consumerVersion: "bad" });
      await handle(queue, "c", { consumer: "laptop%", consumerVersion: "bad", reject: "no" });
      expect(await summarize(queue, DeliveryGrouping.VERSION)).toMatchObject([
        { key: "bad", count: 2, delivered: 1, failed: 1 },
        { key: "good", count: 1 },
      ]);
      const subscription = queue.name;
      for (const [selection, expected] of [
        [{ consumer: "billing-*" }, "ba"],
        [{ consumer: "billing" }, ""],
        [{ consumer: "%*" }, ""],
        [{ consumer: "billing-*", consumerVersion: "bad" }, "b"],
        [{ finishedSince }, "cb"],
        [{ finishedUntil: (await queue.delivery("b")).endTime }, "a"],
      ] as const) {
        const { deliveries } = await api().listDeliveries({ parent: subscription, selection });
        expect(deliveries.map(({ event }) => event.at(-1)).join("")).toBe(expected);
        const { groups } = await api().summarizeDeliveries({
          subscription,
          selection,
          by: DeliveryGrouping.CONSUMER,
        });
        expect(groups).toHaveLength(expected.length);
        const { recovery } = await api().recoverSelectedDeliveries({
          subscription,
          selection,
          mode: RecoveryMode.ALL,
        });
        expect(recovery!.counts!.retried).toBe(BigInt(expected.length));
      }
    });
  });

  it("includes the waiting retries that match its filter in a recovery, if asked to", async () => {
    const queue = await fixtureOf().pull({}, RETRY_IN_AN_HOUR);
    const failedSince = timestampNow();
    await handle(queue, "waiting", { nack: "later" });
    await handle(queue, "failed", { reject: "no" });
    await handle(queue, "other", { nack: "later" });
    await handle(queue, "delivered");
    const plain = {
      subscription: queue.name,
      mode: RecoveryMode.FAILED,
      failedSince,
      filter: 'id != "other"',
    };
    expect((await api().recoverDeliveries(plain)).recovery).toMatchObject({ counts: { retried: 1n } });
    const request = { ...plain, includeWaiting: true };
    expect((await api().recoverDeliveries(request)).recovery).toMatchObject({ counts: { retried: 2n } });
    const { violations } = await rejectionOf(
      api().recoverDeliveries({ ...request, mode: RecoveryMode.UNDO_CANCEL }),
    );
    expect(violations).toMatchObject([{ field: "include_waiting" }]);

    const { recovery } = await api().recoverDeliveries({ ...request, dryRun: false });
    const completed = await untilCompleted(fixtureOf().clients, recovery!);
    expect([completed.includeWaiting, completed.selection, completed.counts!.retried]).toEqual([
      true,
      undefined,
      2n,
    ]);
    expect(await pullIds(queue)).toEqual(["failed", "waiting"]);
  });

  it("rejects a selection that is empty, or could mean nothing", async () => {
    const { name: subscription } = await fixtureOf().pull();
    const recover = async (selection: object, mode: RecoveryMode = RecoveryMode.ALL) =>
      (await rejectionOf(api().recoverSelectedDeliveries({ subscription, selection, mode }))).message;
    expect(await recover({})).toContain("Set at least one");
    expect(await recover({ error: "HTTP 422" })).toContain("12 hex digits");
    expect(await recover({ consumer: "a\0" })).toContain("control characters");
    expect(await recover({ consumer: "a" }, RecoveryMode.MISSING)).toContain("Use one of");
    expect((await rejectionOf(api().retrySelectedDeliveries({ subscription }))).message).toContain(
      "Set at least one",
    );
    expect(
      (await rejectionOf(api().pullDeliveries({ subscription, consumerVersion: "a\tb" }))).message,
    ).toContain("consumer_version");
    expect(await weir(`deliveries recover ${subscription} --since now-1h --consumer-version `)).toMatchObject(
      { code: 2 },
    );
  });

  it("says which way a backlog moves, and how long is left", async () => {
    const { weir: server, clients } = fixtureOf();
    const queue = await fixtureOf().pull();
    const id = queue.source.slice(1);
    await queue.publish(...Array.from({ length: 100 }, (_, n) => `${n}`));
    const shown = async () =>
      /^Last minute +(.*)$/m.exec((await weir(`subscriptions get ${id}`)).stdout)?.[1];
    await expect.poll(shown).toMatch(/^growing by [\d,.]+ a second$/);

    await queryOnce(
      server.databaseUrl,
      `update delivery.delivery set created_at = now() - interval '5 min' where source = '${queue.source}'`,
    );
    await queryOnce(
      server.databaseUrl,
      `update delivery.subscription set created_at = now() - interval '1 h' where id = '${id}'`,
    );
    await expect.poll(shown).toBe("not moving");

    const { stderr } = await weir(`deliveries pull ${id} --ack --limit 60`);
    expect(stderr.match(/This acknowledges/g)).toHaveLength(1);
    // 60 deliveries in about a minute leave 40 for about 40 seconds.
    await expect.poll(shown).toMatch(/^shrinking by [\d.]+ a (second|minute), about (3[5-9]|4[0-5]) s left$/);
    expect(
      (await clients.subscriptions.getSubscription({ name: queue.name })).subscription!.health!.backlogTrend!
        .addedPerSecond,
    ).toBe(0);
    await clients.subscriptions.pauseSubscription({ name: queue.name });
    expect(await shown()).not.toContain("left");
  });

  it("starts no recovery for a selection that matches nothing", async () => {
    const { name } = await fixtureOf().pull();
    const { stderr } = await weir(`deliveries recover ${name} --consumer-version typo --mode all --yes`);
    expect(stderr).toContain("No delivery matches, so nothing was started.");
    expect((await api().listRecoveries({ parent: name })).recoveries).toEqual([]);
  });

  it("points from `weir consumers` to `weir subscriptions` for a subscription", async () => {
    const id = (await fixtureOf().pull()).source.slice(1);
    expect(await weir(`consumers pause ${id}`)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(`Run: weir subscriptions pause ${id}`),
    });
    expect((await weir("consumers pause nothing")).stderr).not.toContain("subscriptions");
  });
}
