import { afterAll, expect, test } from "vitest";

import { longestToken, startIssuer } from "../support/issuer.ts";
import { useConsole } from "../support/console/fixture.ts";

const issuer = await startIssuer();
afterAll(() => issuer[Symbol.asyncDispose]());
const suite = useConsole({
  workers: false,
  env: { ...issuer.env, WEIR_JWT_SCOPE_CLAIMS: "realm_access.roles", WEIR_JWT_SCOPE_PREFIX: "weir:" },
});

test("a 32 KiB token signs in, and its scopes are read from the claim that the server reads", async () => {
  const claims = { scope: "admin.read", realm_access: { roles: ["weir:events.read"] } };
  const token = await longestToken((padding) => issuer.token({ ...claims, ...padding }));
  const page = await suite.open("consumers", { token });
  await page.getByText("Your token does not have the admin.read scope.").waitFor();
  await page.reload();
  const searched = page.waitForResponse(/SearchEvents/);
  await page.getByRole("link", { name: "Events" }).click();
  expect((await searched).status()).toBe(200);
});
