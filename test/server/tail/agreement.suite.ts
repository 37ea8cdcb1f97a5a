import { tmpdir } from "node:os";

import { type MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { decodeTailCursor } from "#core/tail/cursor.ts";
import { type RestartConsumerRequestSchema } from "#gen/weir/admin/v1/consumer_pb.ts";
import { FindingSeverity } from "#gen/weir/admin/v1/status_pb.ts";
import { type Event } from "#gen/weir/v1/event_pb.ts";
import { OnLag } from "#gen/weir/v1/tail_pb.ts";

import { createWeirClient } from "../../../sdk/index.ts";
import { startCommand } from "../../support/cli/command.ts";
import { erase } from "../../support/erasures/fixture.ts";
import { createRandom } from "../../support/random.ts";
import { startConfirmedWorker } from "../../support/retention.ts";
import { type Clients, rejectionOf } from "../../support/server/clients.ts";
import { sketch, toMessage } from "../../support/server/events.ts";
import { openTail, type TailRequest } from "../../support/server/tailing.ts";
import { type Weir } from "../../support/weir.ts";

type Target = NonNullable<MessageInitShape<typeof RestartConsumerRequestSchema>["target"]>;

const SOON = { timeout: 30_000, interval: 50 };
const DAY_MS = 86_400_000;
const [EARLIEST, LATEST] = [
  { case: "earliest", value: {} },
  { case: "latest", value: {} },
] as const;
const MAINTAINER = {
  WEIR_WORKER_ROLES: "maintain",
  WEIR_RETENTION: "1d",
  WEIR_RETENTION_GRACE: "0s",
  WEIR_RETENTION_DROP: "true",
};

const idOf = ({ cloudEvent }: Event): string => cloudEvent!.id;
const contentOf = (event: Event): string =>
  `${idOf(event)} ${event.dataSize} bytes, erased: ${event.eraseTime !== undefined}`;

/** Declares the tests that compare tails with searches. The Weir has a worker, but none with the `maintain` role. */
export function testTailAgreement(product: () => { readonly weir: Weir; readonly clients: Clients }): void {
  const group = () => ({ name: `consumers/${product().weir.group}`, wait: { seconds: 25n } });
  const pause = () => product().clients.consumers.pauseConsumer(group());
  const resume = () => product().clients.consumers.resumeConsumer(group());
  const search = async (filter: string) =>
    (await product().clients.search.searchEvents({ filter, pageSize: 200 })).events;

  async function publish(source: string, id: string, subject = id, daysAgo = 0): Promise<void> {
    const time = new Date(Date.now() - daysAgo * DAY_MS).toISOString();
    const event = toMessage(sketch({ source, id, subject, time }, `{"id":"${id}"}`));
    await product().clients.ingest.createEvent({ event });
  }

  async function untilStored(): Promise<void> {
    const lag = async () =>
      (await product().clients.consumers.getConsumer({ name: group().name })).consumer!.lag;
    await expect.poll(lag, SOON).toBe(0n);
  }

  async function reset(target: Target): Promise<void> {
    await product().clients.consumers.restartConsumer({ ...group(), target, dryRun: false });
    await untilStored();
  }

  /** Up to `count` events of a new tail. A heartbeat that does not report a backlog means that there are no more. */
  async function tailed(request: TailRequest, count: number): Promise<string[]> {
    const heartbeatInterval = durationFromMs(5_000);
    await using tail = await openTail(product().clients, { ...request, heartbeatInterval });
    const events: Event[] = [];
    while (events.length < count) {
      const message = await tail.next();
      if (message.case === "batch") events.push(...message.value.events);
      else if (message.case !== "heartbeat" || !message.value.storingBehind) break;
    }
    return events.map(contentOf).toSorted();
  }

  test("after a skip and a rewind, new tails have the skipped event, and open tails and the status tell of it", async () => {
    const { weir, clients } = product();
    const filter = 'source = "/rewound"';
    const { status } = await createWeirClient({ baseUrl: weir.baseUrl, token: await weir.token() }).admin();
    const notes = async () =>
      (await status.getStatus({})).findings.filter(({ code }) => code === "EVENTS_SKIPPED");
    await using skipping = await openTail(clients, { filter, onLag: OnLag.SKIP });
    await using exact = await openTail(clients, { filter });
    const fromTime = { case: "fromTime", value: timestampFromMs(Date.now()) } as const;
    await publish("/rewound", "a", "key");
    // Reading stored events again disturbs no tail.
    await untilStored();
    await reset(EARLIEST);
    await pause();
    await publish("/rewound", "b", "key");
    await reset(LATEST);
    await publish("/rewound", "c", "key");
    const [a] = await exact.events(2);
    expect((await skipping.events(2)).map(idOf)).toEqual(["a", "c"]);
    const { partition, offset } = a!.position!;
    const [note] = await notes();
    expect(note).toMatchObject({
      severity: FindingSeverity.NOTE,
      detail: expect.stringContaining("up to 1."),
    });
    expect(note!.actions[0]!.command.split("consumers restart ")[1]).toBe(
      `${weir.group} --to ${partition}=${offset + 1n}`,
    );

    await reset(EARLIEST);
    const stored = (await search(filter)).map(contentOf).toSorted();
    expect(stored).toHaveLength(3);
    expect(await tailed({ filter, start: fromTime }, 3)).toEqual(stored);
    expect(await tailed({ filter: `${filter} id = b`, start: { case: "last", value: 1 } }, 1)).toEqual([
      stored[1],
    ]);
    expect(await notes()).toEqual([]);

    let gap = await skipping.next();
    while (gap.case === "heartbeat") gap = await skipping.next();
    const { reason, metadata } = await rejectionOf(exact.events(1));
    expect(reason).toBe("CURSOR_EXPIRED");
    const cursor = metadata["oldest_cursor"]!;
    expect(gap).toMatchObject({ case: "gap", value: { reason: "RESET", fromCursor: cursor } });
    expect(await tailed({ filter, start: { case: "cursor", value: cursor } }, 2)).toEqual(stored.slice(1));
    await publish("/rewound", "d", "key");
    expect((await skipping.events(1)).map(idOf)).toEqual(["d"]);
  }, 90_000);

  test("a tail says that storing is behind while the group is paused, and that it has caught up", async () => {
    const { weir, clients } = product();
    const filter = 'source = "/paused"';
    const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() };
    const command = startCommand(["tail", filter, "--last", "9"], {
      cwd: tmpdir(),
      env,
      shell: 'exec "$@" 2>&1',
    });
    await using tail = await openTail(clients, { filter, heartbeatInterval: { seconds: 60n } });
    await pause();
    await publish("/paused", "late");
    expect(await tail.heartbeat()).toMatchObject({ storingBehind: true });
    await using later = await openTail(clients, { heartbeatInterval: { seconds: 60n } });
    expect(await later.heartbeat()).toMatchObject({ storingBehind: true });
    await expect.poll(() => command.written, SOON).toContain("Storing is behind");
    await resume();
    const messages = [await tail.next(), await tail.next()];
    expect(messages.map((each) => each.case)).toContain("batch");
    expect(messages.find((each) => each.case === "heartbeat")!.value.storingBehind).toBe(false);
    await expect.poll(() => command.written, SOON).toContain("Storing has caught up.");
  }, 50_000);

  test("new tails agree with a search after each step of a seeded sequence, and an open tail misses nothing untold", async () => {
    const { weir, clients } = product();
    const random = createRandom(Number(process.env["WEIR_FUZZ_SEED"] ?? 1));
    const shuffle = <T>(items: T[]): T[] =>
      Array.from([...items], () => items.splice(random.below(items.length), 1)[0]!);
    const filter = 'source = "/seeded"';
    const old = `${filter} time < now-2d`;
    // It keeps the shared buffer in use.
    await using open = await openTail(clients, {
      filter,
      onLag: OnLag.SKIP,
      heartbeatInterval: { seconds: 1n },
    });
    let [published, isPaused] = [0, false];

    async function publishSome(): Promise<void> {
      for (const daysAgo of shuffle([0, 0, 70]))
        await publish("/seeded", `e${(published += 1)}`, random.pick(["x", "y", "z"]), daysAgo);
      if (!isPaused) await untilStored();
    }
    async function run(): Promise<void> {
      await resume();
      isPaused = false;
      await untilStored();
    }
    async function maintain(work?: () => Promise<unknown>): Promise<void> {
      await run();
      const worker = await startConfirmedWorker(weir, MAINTAINER);
      await expect.poll(() => search(old), SOON).toEqual([]);
      await work?.();
      await worker.stop();
    }
    const steps: Readonly<Record<string, () => Promise<unknown>>> = {
      publish: publishSome,
      pause: () => ((isPaused = true), pause().then(publishSome)),
      resume: run,
      skip: () => steps["pause"]!().then(() => ((isPaused = false), reset(LATEST))),
      rewind: () => ((isPaused = false), reset(EARLIEST)),
      erase: () => maintain(() => erase(clients, `${filter} subject = ${random.pick(["x", "y", "z"])}`)),
      expire: maintain,
    };
    const names = ["publish", ...[1, 2].flatMap(() => shuffle(Object.keys(steps))), "rewind"];
    let stored: readonly Event[] = [];
    for (const [index, name] of names.entries()) {
      await steps[name]!();
      stored = await search(filter);
      const history = names.slice(0, index + 1).join();
      const all = await tailed({ filter, start: { case: "last", value: 1_000 } }, stored.length);
      expect({ history, events: all }).toEqual({ history, events: stored.map(contentOf).toSorted() });
      const one = random.pick(stored);
      const only = { filter: `${filter} id = ${idOf(one)}`, start: { case: "last", value: 1 } } as const;
      expect({ history, events: await tailed(only, 1) }).toEqual({ history, events: [contentOf(one)] });
    }

    // The last event comes after every message about the earlier ones, because opening a tail has checked the version.
    await publish("/seeded", "last");
    let untold = stored;
    for (let isOver = false; !isOver;) {
      const message = await open.next();
      if (message.case === "batch") {
        const ids = new Set(message.value.events.map(idOf));
        untold = untold.filter((event) => !ids.has(idOf(event)));
        isOver = ids.has("last");
      } else if (message.case === "gap") {
        const from = decodeTailCursor(message.value.fromCursor, weir.topic);
        if (!from.ok) throw new Error("The gap has an invalid cursor.");
        untold = untold.filter(
          ({ position }) => position!.offset < (from.value.offsets.get(position!.partition) ?? 0n),
        );
      }
    }
    expect(untold.map(idOf)).toEqual([]);
  }, 180_000);
}
