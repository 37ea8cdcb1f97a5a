const { once } = require("node:events");
const { createServer } = require("node:http");
const sdk = require("@weir/sdk");
const { createTestClient, signWebhook } = require("@weir/sdk/testing");
const { verifyWebhook } = require("@weir/sdk/webhook");
const useWeir = require("./service.cjs");

jest.setTimeout(60_000);

test("publishes and reads", async () => {
  const weir = sdk.createWeirClient({ baseUrl: process.env.WEIR_URL, token: process.env.WEIR_TOKEN });
  expect(await useWeir(sdk, weir)).toBe("works");
});

test("recognises bytes and errors from outside Jest's sandbox", async () => {
  const data = await new Response("abc").arrayBuffer();
  const event = sdk.cloudEvent({ id: "1", source: "/", type: "t", time: new Date(), data });
  expect(new TextDecoder().decode(sdk.dataOf(event))).toBe("abc");

  const server = createServer(({ socket }) => socket.end())
    .listen(0, "127.0.0.1")
    .unref();
  await once(server, "listening");
  const weir = sdk.createWeirClient({ baseUrl: `http://127.0.0.1:${server.address().port}`, token: "t" });
  expect((await weir.get("events/a:1").catch(sdk.weirErrorOf)).message).toMatch(/fetch failed: ./);
});

test("publishes under fake timers", async () => {
  jest.useFakeTimers();
  const weir = sdk.createWeirClient({ baseUrl: process.env.WEIR_URL, token: process.env.WEIR_TOKEN });
  expect((await weir.publish({ source: "/shop", type: "t" })).name).toMatch(/^events\//);
});

test("the test client and signed webhooks work under fake timers", async () => {
  jest.useFakeTimers();
  const event = { source: "/shop", type: "t", data: { amount: 120 } };
  const weir = createTestClient();
  await weir.publish(event);
  await expect(weir.publish({ ...event, time: "2001-01-01T00:00:00Z" })).rejects.toThrow(sdk.PublishError);
  expect(weir.published).toMatchObject([event]);

  const secret = `whsec_${btoa("x".repeat(32))}`;
  expect(await verifyWebhook(await signWebhook(event, { secret }), { secret })).toMatchObject(event);
});
