// Usage: node program.ts SOURCE SUBSCRIPTION
// Publishes an event for each id on standard input, and prints the ids that it has published, tailed and consumed.
import { createInterface } from "node:readline";

import { createWeirClient } from "../../../sdk/node.ts";

const [source, subscription] = process.argv.slice(2) as [string, string];
const weir = createWeirClient({ baseUrl: process.env["WEIR_URL"]!, token: process.env["WEIR_TOKEN"]! });
const say = (...words: string[]): void => void process.stdout.write(`${words.join(" ")}\n`);

async function publish(): Promise<void> {
  for await (const id of createInterface(process.stdin)) {
    // Concurrent calls leave several idle connections.
    if (id.startsWith("burst"))
      await Promise.all(Array.from({ length: 6 }, () => weir.subscriptions.listSubscriptions({})));
    await weir.publish({ source, type: "t", id });
    say("published", id);
  }
}

async function tail(): Promise<void> {
  const onOpen = (): void => say("opened");
  for await (const { id } of weir.tail({ filter: `source = "${source}"`, onOpen })) say("tailed", id);
}

await Promise.all([publish(), tail(), weir.consume(subscription, ({ id }) => say("consumed", id))]);
