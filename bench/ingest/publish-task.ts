import { setTimeout as sleep } from "node:timers/promises";

import { createWeirClient } from "../../sdk/index.ts";
import { reply, taskOptions } from "../support/child-task.ts";
import { sampleEvents } from "./requests.ts";

// Runs the SDK's publisher in its own process, as an application would. It publishes as fast as its buffer allows and
// counts receipts.

/** Where to publish, and for how long. */
export interface PublishOptions {
  readonly port: number;
  readonly token: string;
  readonly warmupSeconds: number;
  readonly seconds: number;
}

const { port, token, warmupSeconds, seconds } = await taskOptions<PublishOptions>();
const publisher = createWeirClient({ baseUrl: `http://127.0.0.1:${port}`, token }).publisher();
const events = sampleEvents(1_000);
let receipts = 0;
let isOver = false;

async function publishAll(): Promise<void> {
  for (let index = 0; !isOver; index++) {
    await publisher.ready();
    publisher.publish(events[index % events.length]!).then(
      () => (receipts += 1),
      (error: unknown) => {
        throw error;
      },
    );
  }
}

const publishing = publishAll();
await sleep(warmupSeconds * 1_000);
reply({});
const [began, before] = [performance.now(), receipts];
await sleep(seconds * 1_000);
reply({ perSecond: ((receipts - before) * 1_000) / (performance.now() - began) });
isOver = true;
await publishing;
await publisher.close();
process.exit(0);
