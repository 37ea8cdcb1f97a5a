import { sign } from "@octokit/webhooks-methods";
import { expect, test } from "vitest";

import { runWithEnv } from "../support/cli/command.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { button, expectText, goTo, review, rows } from "../support/console/admin.ts";
import { store } from "./events-traffic.ts";
import { post, useSources } from "./sources.ts";
import { HOSTILE_HTML } from "../support/console/fixture.ts";

const soon = { timeout: 30_000, interval: 200 };

const suite = useSources();

async function postFromGitHub(url: string, secret: string, deliveryId: string): Promise<number> {
  const body = JSON.stringify({ action: "opened", repository: { full_name: HOSTILE_HTML } });
  return post(url, body, {
    "x-github-event": "issues",
    "x-github-delivery": deliveryId,
    "x-hub-signature-256": await sign(secret, body),
  });
}

test("a new user sees why a request was rejected, corrects the secret, and watches the first event arrive", async () => {
  const page = await suite.open("sources", { pollsOften: true });
  await expectText(page, "No inbound webhooks yet");
  await review(page, "sources-empty");
  await button(page, "New inbound webhook").click();
  await page.getByLabel("ID", { exact: true }).fill("Repo");
  await page.getByLabel("Provider").selectOption({ label: "GitHub" });
  await page.getByLabel("Secret", { exact: true }).fill("mistyped");
  await page.getByLabel("Description").fill(HOSTILE_HTML);
  await review(page, "source-new");
  await button(page, "Create inbound webhook").click();
  await expectText(page.getByRole("alert"), /lower-case letters/);
  await page.getByLabel("ID", { exact: true }).fill("repo");
  await button(page, "Create inbound webhook").click();
  await expectText(page, "Waiting for the first request");
  await expectText(page, "A provider cannot reach this host");
  await review(page, "source-waiting");
  await button(page, "Copy").click();
  const url = await page.evaluate<string>("navigator.clipboard.readText()");
  expect(url).toBe(`${suite.weir.baseUrl}/v1/inbound/repo`);

  expect(await postFromGitHub(url, "right", HOSTILE_HTML)).toBe(401);
  await expectText(page, "This inbound webhook only rejects requests.");
  const rejection = rows(page, "Latest rejections").filter({ hasText: HOSTILE_HTML });
  await expectText(rejection, /secret/);
  expect(await rows(page, "Rejections by reason").allInnerTexts()).toEqual(["Signature mismatch\t1"]);
  await review(page, "source-rejecting");

  await goTo(page, "Overview");
  await expectText(page, "An inbound webhook only rejects requests.");
  await expectText(page, "No problems found");
  await review(page, "overview-source-note");
  await page.getByRole("link", { name: "repo", exact: true }).click();

  await button(page, "Correct the secret…").click();
  await page.getByLabel("New secret", { exact: true }).fill("right");
  expect(await page.getByLabel("Keep accepting the old secret for").inputValue()).toBe("0");
  await review(page, "source-rotate");
  await button(page, "Set secret").click();
  await expectText(page, "Secret set.");
  await expect.poll(() => postFromGitHub(url, "right", "delivery-1"), soon).toBe(200);
  expect(await postFromGitHub(url, "mistyped", "delivery-2")).toBe(401);
  const event = rows(page, "Latest events").filter({ hasText: "delivery-1" });
  await expectText(event, HOSTILE_HTML);
  await expectText(page, /^Receiving$/);
  await review(page, "source-receiving");

  await event.getByRole("link", { name: "github.issues.opened" }).click();
  await page.getByRole("heading", { name: "Journey" }).waitFor();
  await goTo(page, "Inbound webhooks");
  await expectText(rows(page, "Inbound webhooks").filter({ hasText: "Receiving" }), HOSTILE_HTML);
  await review(page, "sources");
  await button(page, "Copy URL").click();
  await expect.poll(() => page.evaluate("navigator.clipboard.readText()")).toBe(url);
  expect(new URL(page.url()).search).toBe("");
});

test("ordering a source's events causes a warning, and the source can be given a subject", async () => {
  const page = await suite.open("sources");
  await button(page, "New inbound webhook").click();
  await page.getByLabel("ID", { exact: true }).fill("chat");
  await page.getByLabel("Provider").selectOption({ label: "Meta" });
  await button(page, "Create inbound webhook").click();
  await expectText(page, "Retries a 503");
  const sourcePage = page.url();

  await goTo(page, "Subscriptions");
  await page.getByText("New subscription").first().click();
  await page.getByLabel("Filter", { exact: true }).fill('principal = "sources/chat"');
  await page.getByLabel("Deliver in order").check();
  await expectText(page, "sources/chat gives each event its own partition key");

  await page.goto(sourcePage);
  await button(page, "Edit").click();
  await page.getByLabel("Event subject").fill("body:entry.0.id");
  expect(await page.getByRole("dialog").getByLabel("Event type").count()).toBe(0);
  await button(page, "Save changes").click();
  await expectText(page, "body:entry.0.id");
});

test("an expectation notices a provider's missing webhook, which the console and the CLI list until it is dismissed", async () => {
  const page = await suite.open("subscriptions?new=1", { pollsOften: true });
  await page.getByLabel("ID", { exact: true }).fill("settle");
  await page.getByRole("textbox", { name: "Filter" }).fill('type = "invoice.created"');
  // This field is hidden next, and must not be sent.
  await page.getByLabel("Delay", { exact: true }).fill("1h");
  await button(page, "None").click();
  await button(page, "Create subscription").click();
  await expectText(page, "must expect something");
  await page.getByLabel("Expect a follow-up").check();
  await page.getByRole("textbox", { name: "Follow-up" }).fill('type = "invoice.paid"');
  await page.getByLabel("Within").fill("1h");
  await button(page, "Create subscription").click();
  await expectText(
    page,
    'Each event that matches type = "invoice.created" should be followed within 1h by one that matches type = "invoice.paid" with the same subject.',
  );
  await button(page, "Edit").click();
  await page.getByLabel("Expect an event every").fill("2d");
  await button(page, "Save changes").click();
  await expectText(page, "should come at least every 2d.");

  const event = (type: string, subject: string) => ({
    id: `${type}-${subject}`,
    type: `invoice.${type}`,
    subject,
  });
  await store(suite.weir, [event("created", "a"), event("created", "b"), event("paid", "a")]);
  const env = { WEIR_URL: suite.weir.baseUrl, WEIR_TOKEN: await suite.weir.token() };
  const weir = async (words: string) => (await runWithEnv(env, words.split(" "))).stdout;
  expect(await weir("deliveries list settle")).toContain("not checked yet");
  await queryOnce(
    suite.weir.databaseUrl,
    `update delivery.delivery set (stored_at, created_at, queued_at, age_from, not_before, due_at) =
      (select t, t, t, t, t, t from (select now() - interval '1 min' as t) as deadline);
    notify weir_deliveries`,
  );
  await rows(page, "Deliveries").getByText("created-b").waitFor({ timeout: 60_000 });
  await expectText(page, "1 event has no follow-up");
  expect(await page.getByRole("main").textContent()).not.toMatch(/Circuit|Lane|Attempts|Backlog|created-a/);
  await review(page, "expectation");
  expect(await weir("deliveries list settle --overdue")).toMatch(/^DELIVERY .*\n\S+ +overdue .*created-b\n$/);
  expect(await weir("deliveries list settle")).toMatch(/followed up .*created-a\n/);
  expect(await weir("subscriptions get settle")).toMatch(
    /^Overdue +1\nOldest overdue +subscriptions\/settle\//m,
  );
  expect(await weir("where /test created-b")).toMatch(/"deadlineTime":"20.*"overdue":true/);

  await button(page, "Dismiss").click();
  await button(page.getByRole("dialog"), "Dismiss").click();
  await expectText(page, "Nothing is overdue");
  await goTo(page, "Subscriptions");
  await expectText(rows(page, "Expectations"), "should be followed within 1h");
});
