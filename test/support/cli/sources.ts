import { randomBytes } from "node:crypto";
import { tmpdir } from "node:os";
import Stripe from "stripe";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type DeliveryFixture, startDeliveryFixture } from "../deliveries/fixture.ts";
import { type Received, startReceiver } from "../deliveries/receiver.ts";
import { type Run, runWithEnv, startCommand } from "./command.ts";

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

/** Both ends of one provider. */
export interface Ends {
  /** The value of --provider, and any further options. */
  readonly provider: string;
  sign(this: void, id: string, body: string): Headers | Promise<Headers>;
  /** Checks a request as the provider's handler would, with HANDLER_SECRET. */
  verify(this: void, body: string, headers: Headers): unknown;
  /** The provider's headers that the handler needs, for the id "real". */
  readonly kept?: Headers;
}

/** Declares a test of `--source` for each of these providers. */
export function describeForwarding(suite: SourcesSuite, ends: Readonly<Record<string, Ends>>): void {
  const { output, post, listenerOf } = suite;
  /** It matches the forgery too. */
  const FILTER = "id = real OR id = forged";

  async function forwardedTo(parent: string): Promise<string[]> {
    const { deliveries } = await suite.fixture.clients.deliveries.listDeliveries({ parent });
    return deliveries.map(({ event }) => event.split(":").at(-1)!);
  }

  test.each(Object.entries(ends))(
    "a %s handler accepts what a subscription and weir listen forward, and gets no forgery",
    async (id, { provider, sign, verify, kept = {} }) => {
      await using remote = await startReceiver();
      await using local = await startReceiver();
      await output(`sources create ${id} --secret-env PROVIDER_SECRET --provider ${provider}`);
      const source = `--source ${id} --secret-env HANDLER_SECRET`;
      const created = await output(
        `subscriptions create ${id} ${source} --webhook ${remote.url} --filter`,
        FILTER,
      );
      expect(created).not.toContain("whsec_");
      const args = ["listen", FILTER, ...source.split(" "), "--forward-to", local.url];
      const listening = startCommand(args, { cwd: tmpdir(), env: suite.env });
      await expect.poll(() => listenerOf(id), { timeout: 30_000 }).toBeDefined();

      for (const event of ["unwanted", "real"])
        expect(await post(id, bodyOf(event), await sign(event, bodyOf(event)))).toBe(true);
      await expect.poll(() => [remote.requests.length, local.requests.length]).toEqual([1, 1]);
      for (const { body, headers } of [remote.requests[0], local.requests[0]] as Received[]) {
        expect(String(body)).toBe(bodyOf("real"));
        expect(await verify(String(body), headers as Headers)).toBeTruthy();
        expect(headers).toMatchObject({ "content-type": "application/json", ...kept });
      }

      const type = String(remote.requests[0]!.headers["ce-type"]);
      await output(
        `publish --source /sources/${id} --type ${type} --id forged --wait --data`,
        bodyOf("forged"),
      );
      expect(await forwardedTo(`subscriptions/${id}`)).toEqual(["real"]);
      expect(await forwardedTo((await listenerOf(id))!)).toEqual(["real"]);
      listening.kill("SIGINT");
      const { code, stderr } = await listening.ended;
      expect([code, stderr.includes("whsec_")]).toEqual([0, false]);
    },
    60_000,
  );
}
