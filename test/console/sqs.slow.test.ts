import { describe, expect, it } from "vitest";

import { messageOf, startStandIn } from "../destinations/sqs-stand-in.ts";
import { button, expectText, review } from "./admin.ts";
import { PLACED, reviewPortal, usePortal } from "./portal.ts";

const { suite, operator, openPortal, send } = await usePortal({
  WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
});

describe("an SQS queue", () => {
  it("is added in the console, keeps its secret through an edit, and asks for it at another origin", async () => {
    await using queue = await startStandIn();
    await using moved = await startStandIn();
    const page = await suite.open("subscriptions");
    await button(page, "New subscription").click();
    await page.getByText("Amazon SQS").click();
    await page.getByLabel("ID", { exact: true }).fill("queue");
    await page.getByLabel("Queue URL").fill(`${queue.url}.fifo`);
    await page.getByLabel("Access key ID").fill("AKIA1");
    await page.getByLabel("Secret access key").fill("hunter2");
    await button(page, "Create subscription").click();
    await expectText(page.locator("form"), "The queue's URL names no region.");
    await expectText(page.locator("form"), "only if the subscription delivers in order");
    await review(page, "sqs-form");
    await page.getByLabel("Region").fill("eu-west-1");
    await button(page, "Create subscription").click();

    await button(page, "Edit").click();
    await page.getByLabel("Requests per second").fill("7");
    await button(page, "Save changes").click();
    await button(page, "Send test").click();
    await expectText(page.getByRole("dialog"), "HTTP 200");
    await button(page, "Done").click();
    expect(queue.requests).toHaveLength(1);
    expect(await page.content()).not.toContain("hunter2");

    await button(page, "Edit").click();
    expect(await page.getByLabel("Requests per second").inputValue()).toBe("7");
    await page.getByLabel("Queue URL").fill(moved.url);
    expect(await page.getByLabel("Secret access key").getAttribute("placeholder")).toBe("Enter it again");
    await button(page, "Save changes").click();
    await expectText(page, "Deliveries wait");
    await operator().subscriptions.deleteSubscription({ name: "subscriptions/queue" });
  });

  it("is added and edited in the portal, and delivers in order if it is FIFO", async () => {
    await using queue = await startStandIn();
    const page = await openPortal("initech");
    await button(page, "Add endpoint").click();
    await page.getByRole("radio", { name: "Amazon SQS" }).check();
    await page.getByLabel("Queue URL").fill(`${queue.url}.fifo`);
    await page.getByLabel("Region").fill("eu-west-1");
    await page.getByLabel("Access key ID").fill("AKIA1");
    await page.getByLabel("Secret access key").fill("hunter2");
    await reviewPortal(page, "sqs-form");
    await button(page, "Add endpoint").click();
    await expectText(page, "No deliveries yet");

    await page.getByRole("link", { name: "Edit" }).click();
    await page.getByLabel("Name", { exact: true }).fill("Orders");
    await button(page, "Save changes").click();
    await expectText(page, "No deliveries yet");
    await send("initech", PLACED, "queued-1");
    await expect
      .poll(() => queue.requests.map(messageOf))
      .toMatchObject([{ MessageGroupId: "/shop#orders/queued-1" }]);
    const { subscriptions } = await operator().subscriptions.listSubscriptions({ parent: "tenants/initech" });
    expect(subscriptions).toMatchObject([{ description: "Orders", ordered: true }]);
    await reviewPortal(page, "sqs-endpoint");
  });
});
