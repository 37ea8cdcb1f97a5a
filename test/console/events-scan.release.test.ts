import { fromBinary } from "@bufbuild/protobuf";
import { type Locator, type Page, type Route } from "playwright-core";
import { beforeEach, expect, test } from "vitest";

import { type SearchEventsRequest, SearchEventsRequestSchema, Summary } from "#gen/weir/v1/search_pb.ts";

import { NEEDLE_FILTER, NEEDLES, SLICE_ENV, storeHaystack } from "../support/server/haystack.ts";
import { expectAccessible, screenshot, useConsole } from "../support/console/fixture.ts";

const suite = useConsole({ env: SLICE_ENV, workers: false });

// Unlike beforeAll, this does not run where the tests are skipped.
let stored: Promise<void> | undefined;
beforeEach(() => (stored ??= storeHaystack(suite.weir)));

const panel = (page: Page, name: string): Locator => page.getByRole("region", { name });
const button = (page: Page, name: string): Locator => page.getByRole("button", { name, exact: true });
const needles = (page: Page): Promise<string[]> =>
  panel(page, "Results")
    .getByText(/^needle-\d+$/)
    .allTextContents();

/** Opens the Events page and holds back the searches that `shouldHold` selects, until the test releases them. */
async function openHolding(
  params: Record<string, string>,
  shouldHold: (request: SearchEventsRequest) => boolean,
): Promise<{ readonly page: Page; readonly held: Route[] }> {
  // Sign in on a page that does not search.
  const page = await suite.open("audit");
  await page.getByRole("heading", { level: 1, name: /Audit/ }).waitFor();
  const held: Route[] = [];
  await page.route("**/SearchEvents", async (route) => {
    if (shouldHold(fromBinary(SearchEventsRequestSchema, route.request().postDataBuffer()!)))
      held.push(route);
    else await route.continue();
  });
  await page.goto(`${suite.weir.baseUrl}/console/events?${String(new URLSearchParams(params))}`);
  return { page, held };
}

test("a scan shows rows as it finds them, and can be stopped and continued", async () => {
  let isHolding = true;
  const { page, held } = await openHolding(
    { filter: NEEDLE_FILTER },
    ({ pageToken }) => isHolding && pageToken !== "",
  );
  const results = panel(page, "Results");
  await results.getByText(/^1 found\. Searched back to \d{4}-/).waitFor();
  expect(await needles(page)).toEqual(NEEDLES.slice(0, 1));
  await screenshot(page, "events-scan");
  await expectAccessible(page);

  // The second call finds nothing, but the scan moves on.
  const reached = (): Promise<string | null> => results.locator("header time").getAttribute("datetime");
  const first = await reached();
  await expect.poll(() => held.length).toBe(1);
  await held[0]!.continue();
  await expect.poll(() => held.length).toBe(2);
  await expect.poll(async () => Date.parse((await reached())!)).toBe(Date.parse(first!) - 1_000_000);

  await Promise.all([page.waitForEvent("requestfailed"), button(page, "Stop").click()]);
  await button(page, "Continue").waitFor();
  expect([held.length, await needles(page)]).toEqual([2, NEEDLES.slice(0, 1)]);

  isHolding = false;
  await button(page, "Continue").click();
  await results.getByText("3 events").waitFor();
  expect(await needles(page)).toEqual(NEEDLES);
  expect(await results.getByRole("button", { name: /Stop|Continue/ }).count()).toBe(0);

  isHolding = true;
  await button(page, "Run the search").click();
  await button(page, "Stop").waitFor();
  expect(await needles(page)).toEqual(NEEDLES.slice(0, 1));
});

test("a scan with a payload column finds the same rows, oldest first", async () => {
  const params = { filter: NEEDLE_FILTER, order: "oldest", columns: "subject,data.amount" };
  const page = await suite.open(`events?${String(new URLSearchParams(params))}`);
  await panel(page, "Results").getByText("3 events").waitFor();
  expect(await needles(page)).toEqual(NEEDLES.toReversed());
});

test("rows do not wait for summaries, and partial summaries name their range until they are complete", async () => {
  const { page, held } = await openHolding(
    { filter: "tags:hay" },
    ({ summaries }) => !summaries.includes(Summary.NONE),
  );
  const releaseBoth = async (): Promise<void> => {
    await expect.poll(() => held.length).toBe(2);
    await Promise.all(held.splice(0).map((route) => route.continue()));
  };
  await panel(page, "Results").getByText("hay-0", { exact: true }).waitFor();

  await releaseBoth();
  for (const name of ["Volume", "Fields"])
    await panel(page, name)
      .getByText(/Counted only since \d{4}-/)
      .waitFor();
  expect(await panel(page, "Results").getByText("999 events").count()).toBe(0);
  await screenshot(page, "events-partial-summaries");

  await releaseBoth();
  await panel(page, "Results").getByText("3,497 events").waitFor();
  await expect.poll(() => page.getByText("Counted only since").count()).toBe(0);
});
