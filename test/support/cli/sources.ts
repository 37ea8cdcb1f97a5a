import { randomBytes } from "node:crypto";
import Stripe from "stripe";
import { afterAll, beforeAll } from "vitest";

import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { type Run, runWithEnv } from "./command.ts";

export type Headers = Record<string, string>;

export const PROVIDER_SECRET: string = newSecret();
export const HANDLER_SECRET: string = newSecret();
/** Parsing and serialising it again would change it. */
export const bodyOf = (id: string): string =>
  `{\n  "id": "${id}", "event_id": "${id}", "type": "invoice.paid", "action": "opened", "big": 12345678901234567890, "text": "grün"\n}\n`;

function newSecret(): string {
  return `whsec_${randomBytes(24).toString("base64")}`;
}

export function stripeHeaders(payload: string): Headers {
  return {
    "stripe-signature": Stripe.webhooks.generateTestHeaderString({ payload, secret: PROVIDER_SECRET }),
  };
}

/** A Weir with a worker, and commands whose environment has both secrets. */
export interface SourcesSuite {
  readonly fixture: DeliveryFixture;
  readonly env: Readonly<Record<string, string>>;
  /** Runs a command. The first argument is split at spaces. */
  readonly weir: (words: string, ...args: readonly string[]) => Promise<Run>;
  /** Runs a command that must succeed, and returns its output. */
  readonly output: (words: string, ...args: readonly string[]) => Promise<string>;
  readonly json: <T = unknown>(words: string, ...args: readonly string[]) => Promise<T>;
  /** Posts to a source, and resolves with whether it accepted the request. */
  readonly post: (source: string, body: string, headers: Headers) => Promise<boolean>;
  /** The name of the subscription that `weir listen` has created for a source. */
  readonly listenerOf: (source: string) => Promise<string | undefined>;
}

/** Starts a Weir for the tests of the calling file. */
export function useSources(settings: Readonly<Record<string, string>> = {}): SourcesSuite {
  let fixture: DeliveryFixture;
  let env: Record<string, string>;
  beforeAll(async () => {
    fixture = await startDeliveryFixture({ env: settings });
    const connection = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
    env = { ...connection, PROVIDER_SECRET, HANDLER_SECRET };
  }, 60_000);
  afterAll(() => fixture[Symbol.asyncDispose]());

  function weir(words: string, ...args: readonly string[]): Promise<Run> {
    return runWithEnv(env, [...words.split(" "), ...args]);
  }

  async function output(words: string, ...args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await weir(words, ...args);
    if (code !== 0) throw new Error(`weir ${words} exited with ${code}: ${stderr}`);
    return stdout;
  }

  async function json<T = unknown>(words: string, ...args: readonly string[]): Promise<T> {
    return JSON.parse(await output(words, ...args, "--json")) as T;
  }

  async function post(source: string, body: string, headers: Headers): Promise<boolean> {
    const response = await fetch(`${fixture.weir.baseUrl}/v1/inbound/${source}`, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body,
    });
    await response.body?.cancel();
    return response.ok;
  }

  async function listenerOf(source: string): Promise<string | undefined> {
    const { subscriptions } = await fixture.clients.subscriptions.listSubscriptions({ query: "weir listen" });
    return subscriptions.find(({ filter }) => filter.includes(`sources/${source}`))?.name;
  }

  return {
    get fixture() {
      return fixture;
    },
    get env() {
      return env;
    },
    weir,
    output,
    json,
    post,
    listenerOf,
  };
}
