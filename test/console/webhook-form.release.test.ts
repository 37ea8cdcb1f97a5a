import { createHmac, randomBytes } from "node:crypto";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";

import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { createCertificate } from "../support/certificate.ts";
import { startTokenEndpoint } from "../support/deliveries/servers.ts";
import { button, confirm, expectText, review } from "../support/console/admin.ts";
import { HOSTILE_HTML, useConsole } from "../support/console/fixture.ts";

const PATH = "subscriptions?name=subscriptions/chat";
const [SECRET, NEXT_SECRET] = [1, 2].map((byte) => `whsec_${Buffer.alloc(24, byte).toString("base64")}`);
const TALL = { width: 1440, height: 1500 };

const suite = useConsole({
  env: { WEIR_SECRET_KEYS: randomBytes(32).toString("base64"), WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8" },
});
let receiver: Receiver;
let issuer: Receiver;
beforeAll(async () => {
  [receiver, issuer] = await Promise.all([startReceiver(), startTokenEndpoint()]);
});
afterAll(() => Promise.all([receiver, issuer].map((each) => each[Symbol.asyncDispose]())));

function lastVerified(secret: string, { requests }: Receiver): unknown {
  const { body, headers } = requests.at(-1)!;
  return new Webhook(secret).verify(body, headers as Record<string, string>);
}

describe("the webhook form", () => {
  it("starts with the json format, previews a template on a stored event, and takes credentials", async () => {
    const { ingest } = createClients(suite.weir.baseUrl, await suite.weir.token());
    for (const [id, subject] of [
      ["old", HOSTILE_HTML],
      ["new", "order-7"],
    ]) {
      const attributes = {
        id,
        subject,
        source: "/shop",
        type: "order.placed",
        datacontenttype: "application/json",
      };
      const event = toMessage(sketch(attributes, '{"amount": 12345678901234567890}'));
      await ingest.createEvent({ event, waitFor: Stage.STORED });
    }
    const page = await suite.open("subscriptions");
    await page.setViewportSize(TALL);
    await button(page, "New subscription").click();
    const preview = page.getByRole("region", { name: "Request" });
    await expectText(preview, /^application\/json$/);
    await expectText(preview, '"data":{"amount": 12345678901234567890}');
    await review(page, "webhook-form-empty");

    await page.getByLabel("Format").selectOption({ label: "Template (Slack, Discord, Teams, …)" });
    for (const starter of ["Slack", "Discord", "Teams"]) {
      await button(page, starter).click();
      await expectText(preview, "order.placed: order-7");
    }
    const template = page.getByLabel("Template", { exact: true });
    await template.fill('{"text": "${subjet}"}');
    await expectText(preview, "Did you mean subject?");
    await template.fill('{"text": "Order ${subject}", "amount": "${data.amount}"}');
    await expectText(preview, '{"text": "Order order-7", "amount": 12345678901234567890}');
    await page.getByLabel("Event to preview").selectOption({ label: "order.placed (old)" });
    await expectText(preview, `Order ${JSON.stringify(HOSTILE_HTML).slice(1, -1)}`);

    await page.getByLabel("ID", { exact: true }).fill("chat");
    await page.getByLabel("Endpoint URL").fill(`${receiver.url}/hunter2`);
    await page.getByLabel("Existing secret").fill(SECRET!);
    await page.getByLabel("Send an OAuth 2.0 access token").check();
    await page.getByLabel("Token URL").fill(issuer.url);
    await page.getByLabel("Client ID").fill("weir");
    await page.getByLabel("Client secret").fill("hunter2");
    await page.getByLabel("Use a private certificate authority").check();
    await page.getByLabel("Client certificate (PEM)").fill(createCertificate().certificate);
    await page.getByLabel("Client key (PEM)").fill(createCertificate().key);
    await button(page, "Create subscription").click();
    await expectText(page.locator("form"), "The key does not belong to the first certificate");
    await review(page, "webhook-form");

    await page.getByLabel("Use a private certificate authority").uncheck();
    await button(page, "Create subscription").click();
    await button(page, "Send test").click();
    await page.getByLabel("Event to send next").fill("events/%2Fshop:new");
    await button(page, "Send again").click();
    await expect.poll(() => receiver.requests.length).toBe(2);
    await expectText(page.getByRole("dialog"), "HTTP 200");
    await review(page, "webhook-test");
    expect(lastVerified(SECRET!, receiver)).toMatchObject({ text: "Order order-7" });
    expect(receiver.requests[1]).toMatchObject({
      path: "/hook/hunter2",
      headers: { authorization: "Bearer token-1" },
    });
    expect(await page.content()).not.toMatch(/whsec_|hunter2/);
  });

  it("keeps the credentials through an edit, and asks for them after a change of origin", async () => {
    await using moved = await startReceiver();
    const page = await suite.open(PATH);
    await page.setViewportSize(TALL);
    await button(page, "Edit").click();
    await page.getByLabel("Description").fill("Orders");
    await button(page, "Save changes").click();
    await button(page, "Send test").click();
    await button(page, "Done").click();
    expect(receiver.requests[2]).toMatchObject({ path: "/hook/hunter2" });

    await button(page, "Edit").click();
    await page.getByLabel("Endpoint URL").fill(moved.url);
    await expectText(page, "Stored credentials do not move to another origin");
    await review(page, "webhook-form-moved");
    await button(page, "Save changes").click();
    await expectText(page, "Credentials missing");
    await button(page, "Settings").click();
    await review(page, "webhook-needs-credentials");

    await button(page, "Edit").click();
    await page.getByPlaceholder("Enter it again").fill("hunter3");
    await button(page, "Save changes").click();
    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Rotate signing key…" }).click();
    await page.getByLabel("New secret").fill(NEXT_SECRET!);
    await confirm(page, "chat", "Rotate key");
    await button(page, "Send test").click();
    await expectText(page.getByRole("dialog"), "HTTP 200");
    expect(lastVerified(NEXT_SECRET!, moved)).toMatchObject({ amount: null });
  });

  it("adds a custom signature, event headers and a user agent, rotates that secret, and removes them", async () => {
    await using legacy = await startReceiver();
    const page = await suite.open("subscriptions");
    await page.setViewportSize(TALL);
    async function sendTest() {
      await button(page, "Send test").click();
      await expectText(page.getByRole("dialog"), "HTTP 200");
      await button(page, "Done").click();
      return legacy.requests.at(-1)!;
    }
    const hmac = (secret: string, body: Buffer): string =>
      createHmac("sha1", secret).update(body).digest("hex");

    await button(page, "New subscription").click();
    await page.getByLabel("ID", { exact: true }).fill("legacy");
    await page.getByLabel("Endpoint URL").fill(legacy.url);
    await page.getByLabel("Existing secret").fill(SECRET!);
    await page.getByLabel("Add another sender's signature").check();
    await page.getByLabel("Extra signature").selectOption({ label: "Custom HMAC" });
    await page.getByLabel("Extra secret").fill("hunter2");
    await page.getByLabel("Signature header").fill("X-Signature");
    await page.getByLabel("Header value").fill("sha1=${signatur}");
    await page.getByLabel("Hash").selectOption({ label: "SHA-1" });
    await page.getByLabel("User agent", { exact: true }).fill("Acme/1");
    await button(page, "Add event header").click();
    await page.getByLabel("Name of event header 1").fill("X-Event");
    await page.getByLabel("Value of event header 1").fill("${type}");
    await button(page, "Create subscription").click();
    await expect.poll(() => page.getByLabel("Header value").getAttribute("aria-invalid")).toBe("true");
    await review(page, "webhook-form-extra-signature");
    await page.getByLabel("Header value").fill("sha1=${signature}");
    await button(page, "Create subscription").click();

    await button(page, "Edit").click();
    await page.getByLabel("Description").fill("Old receiver");
    await button(page, "Save changes").click();
    const first = await sendTest();
    expect(first.headers).toMatchObject({
      "x-signature": `sha1=${hmac("hunter2", first.body)}`,
      "x-event": "weir.subscription.test",
      "user-agent": "Acme/1",
    });
    await button(page, "Settings").click();
    await expectText(page, "Custom HMAC, with its own secret");
    await review(page, "webhook-extra-signature");
    expect(await page.content()).not.toContain("hunter2");

    await button(page, "More actions").click();
    await page.getByRole("menuitem", { name: "Rotate signing key…" }).click();
    await page.getByLabel("Key to rotate").selectOption({ label: "The secret of X-Signature" });
    await page.getByLabel("Keep signing with the old key for").selectOption("0");
    await confirm(page, "legacy", "Rotate key");
    await expectText(page.getByRole("dialog"), "Enter the new secret.");
    await page.getByLabel("New secret").fill("hunter3");
    await review(page, "webhook-rotate-extra");
    await button(page, "Rotate key").click();
    const second = await sendTest();
    expect(second.headers["x-signature"]).toBe(`sha1=${hmac("hunter3", second.body)}`);
    expect(lastVerified(SECRET!, legacy)).toMatchObject({ type: "weir.subscription.test" });

    await button(page, "Edit").click();
    await page.getByLabel("Add another sender's signature").uncheck();
    await button(page, "Save changes").click();
    const { headers } = await sendTest();
    expect([headers["x-signature"], headers["x-event"], headers["user-agent"]]).toEqual([
      undefined,
      undefined,
      "Weir",
    ]);
  });
});
