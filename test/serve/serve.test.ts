import { expect, test } from "vitest";

import { startWeir } from "../support/weir.ts";

test("one process accepts an event and stores it", async () => {
  await using weir = await startWeir({ serve: true });
  const response = await fetch(`${weir.baseUrl}/v1/events`, {
    method: "POST",
    headers: {
      authorization: `Bearer ${await weir.token()}`,
      "content-type": "application/cloudevents+json",
    },
    body: JSON.stringify({ specversion: "1.0", id: "a", source: "/shop", type: "placed", time: new Date() }),
  });
  expect(response.ok).toBe(true);
  const search = async (): Promise<unknown> => {
    const found = await fetch(`${weir.baseUrl}/weir.v1.SearchService/SearchEvents`, {
      method: "POST",
      headers: { authorization: `Bearer ${await weir.token()}`, "content-type": "application/json" },
      body: "{}",
    });
    return found.text();
  };
  await expect.poll(search).toContain('"/shop"');
});
