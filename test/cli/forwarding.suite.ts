import { tmpdir } from "node:os";
import { expect, test } from "vitest";

import { startCommand } from "../support/cli/command.ts";
import { bodyOf, type Headers, type SourcesSuite } from "../support/cli/sources.ts";
import { type Received, startReceiver } from "../support/deliveries/receiver.ts";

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
