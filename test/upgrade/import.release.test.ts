/** @module-tag kafka */
import { expect, test } from "vitest";

import { startCommand } from "../cli/command.ts";
import { startDeliveryFixture } from "../deliveries/fixture.ts";
import { application, endpoint, startSvixServer, SVIX_TOKEN } from "../import/svix-server.ts";
import { install } from "./installation.ts";

test(
  "an import into 0.3.0, which would send without Svix's signature, changes nothing",
  { timeout: 150_000 },
  async () => {
    await using installation = await install("0.3.0");
    const { databaseUrl, env, released } = installation;
    await using previous = await startDeliveryFixture({
      databaseUrl,
      env,
      workers: false,
      root: released.root,
    });
    await using svix = await startSvixServer([application({ uid: "acme" }, [endpoint()])]);
    const { ended } = startCommand(["import", "svix", "--svix-url", svix.url, "--yes"], {
      cwd: released.root,
      env: {
        WEIR_URL: previous.weir.baseUrl,
        WEIR_TOKEN: await previous.weir.token(),
        SVIX_AUTH_TOKEN: SVIX_TOKEN,
      },
    });
    expect(await ended).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("older than Weir 0.4.0") as string,
    });
    expect((await previous.clients.tenants.listTenants({})).tenants).toEqual([]);
  },
);
