import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

import { type Entry } from "./ledger.ts";
import { type Consumer } from "./scenario.ts";

// A driver is a program that runs one SDK's consumers. It reads commands and writes the ledgers' entries, as lines of JSON.
// It is a process of its own, so that an error that would end a user's process fails the test.

/** The command that starts a consumer. */
export interface Start extends Consumer {
  readonly command: "start";
  readonly baseUrl: string;
  readonly token: string;
  readonly databaseUrl: string;
  /** The subscription of the scenario's neighbours, once for each of them. */
  readonly neighbours: readonly string[];
}

/** "close" closes the consumer's pool. "flush" does nothing, but its reply comes after all earlier entries. */
export type Command =
  | Start
  | { readonly command: "queryElsewhere"; readonly seconds: number }
  | { readonly command: "stop" | "stopAndEndHangs" | "listen" | "endHangs" | "repair" | "close" | "flush" };

/** A line of a driver's input. `subscription` is the id of the scenario's subscription, and the name of its inbox. */
export type Request = Command & { readonly subscription: string };

/** A line of its output. It replies to each command once that has taken effect. */
export type Line = (Entry | { readonly kind: "reply" }) & { readonly subscription: string };

/** One scenario's part of a driver. */
export interface Channel {
  readonly entries: readonly Entry[];
  /** Resolves with the reply, and rejects if the driver exits. Send one command at a time. */
  send(command: Command): Promise<void>;
  /** What the SDK has logged, for all scenarios. */
  log(): string;
}

/** A running driver. */
export interface Driver extends Disposable {
  open(subscription: string): Channel;
}

/** Starts a driver, and resolves once it takes commands. */
export async function startDriver([program, ...args]: readonly string[]): Promise<Driver> {
  // Linux can share the CPU by session, and the tests' session also has every install and compiler. A driver exits when its input ends.
  const child = spawn(program!, args, { detached: true });
  const listeners = new Map<string, (line: Line) => void>();
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (log += text));
  child.stdin.on("error", () => {});
  createInterface(child.stdout).on("line", (text) => {
    const line = JSON.parse(text) as Line;
    listeners.get(line.subscription)!(line);
  });
  const exited = once(child, "close").then(() => {
    throw new Error(`The driver has exited. Its log ends with:\n${log.slice(-3_000)}`);
  });
  exited.catch(() => {});

  function open(subscription: string): Channel {
    const entries: Entry[] = [];
    let reply = Promise.withResolvers<void>();
    listeners.set(subscription, (line) =>
      line.kind === "reply" ? reply.resolve() : void entries.push(line),
    );
    return {
      entries,
      log: () => log,
      send(command) {
        reply = Promise.withResolvers();
        child.stdin.write(`${JSON.stringify({ ...command, subscription })}\n`);
        return Promise.race([reply.promise, exited]);
      },
    };
  }

  await open("").send({ command: "flush" });
  return { open, [Symbol.dispose]: () => void child.kill("SIGKILL") };
}
