import { beforeEach, describe, expect, test } from "vitest";

import { sql } from "../support/server/poison.ts";
import { button } from "../support/console/admin.ts";
import { FAILURES, panel, param, rows, TRAFFIC, untilTotal, useEvents } from "./events.ts";
import { store } from "./events-traffic.ts";
import { HOSTILE_HTML, screenshot } from "../support/console/fixture.ts";

const { suite, openEvents, openEvent, storeTraffic } = useEvents();

describe("the Events page", () => {
  beforeEach(storeTraffic);

  test("narrows by facet, time and zoom, and keeps the view through back, reload and a saved search", async () => {
    const page = await openEvents({ filter: 'type = "com.acme.*"' });
    await button(page, "Exclude ERROR").click();
    await untilTotal(page, TRAFFIC.length - FAILURES.length);
    await page.getByRole("button", { name: /^ERROR/ }).click();
    await untilTotal(page, FAILURES.length);
    expect(param(page, "filter")).toBe('type = "com.acme.*" AND severity = ERROR');

    await page.locator(".u-over").dragTo(page.locator(".u-over"), {
      sourcePosition: { x: 300, y: 30 },
      targetPosition: { x: 600, y: 30 },
      steps: 4,
    });
    const [from, to] = [new Date(param(page, "from")!), new Date(param(page, "to")!)];
    await untilTotal(page, FAILURES.filter(({ time }) => time! >= from && time! < to).length);
    await page.goBack();
    await untilTotal(page, FAILURES.length);

    await page.getByRole("button", { name: "Time range" }).click();
    await screenshot(page, "events-time");
    await page.getByLabel("From").fill("2020-01-01 01:00");
    await button(page, "Apply").click();
    expect(param(page, "from")).toBe("2020-01-01T00:00:00.000Z");

    await button(page, "Saved").click();
    await page.getByLabel("Name").fill("Failures");
    await button(page, "Save").click();
    await page.getByRole("link", { name: "Events", exact: true }).click();
    await page.reload();
    await button(page, "Saved").click();
    await page.getByRole("link", { name: "Failures" }).click();
    await untilTotal(page, FAILURES.length);
  });

  test("opens an event by keyboard, and a click on its payload adds a column", async () => {
    const page = await openEvents({ filter: "severity = ERROR" });
    await rows(page).first().waitFor();
    for (const key of ["j", "j", "j", "k", "Enter"]) await page.keyboard.press(key);
    await panel(page, "Attributes").getByText(FAILURES[1]!.subject!).waitFor();
    await page.keyboard.press("Escape");
    await rows(page).first().click();
    await page.getByRole("button", { name: "currency" }).click();
    await page.getByRole("menuitem", { name: "Add as a column" }).click();
    await rows(page).first().getByText("EUR", { exact: true }).waitFor();
    expect(param(page, "filter")).toBe("severity = ERROR");
  });

  test("says what is wrong with a link's filter", async () => {
    const page = await openEvents({ filter: "severity >= warning" });
    await page.getByText("Correct the search to see events").waitFor();
    expect(await page.getByRole("main").textContent()).toContain("Did you mean WARN?");
  });

  test("shows the server's message in each panel that fails", async () => {
    const page = await openEvents({ filter: "severity >= WARN" });
    const json = { code: "failed_precondition", message: "The store is being moved." };
    await page.route("**/weir.v1.SearchService/*", (route) => route.fulfill({ status: 400, json }));
    await page.reload();
    for (const name of ["Results", "Volume", "Fields"]) {
      expect(await panel(page, name).getByRole("alert").textContent()).toContain(json.message);
    }
    await screenshot(page, "events-failing");
  });
});

describe("the Event page", () => {
  test("renders only part of a large or binary payload", async () => {
    await store(suite.weir, [
      {
        id: "large",
        datacontenttype: "application/json",
        data: JSON.stringify(Array.from({ length: 140_000 }, (_, index) => index)),
      },
      { id: "binary", datacontenttype: "application/octet-stream", data: new Uint8Array(900_000).fill(0xfe) },
    ]);
    const large = await openEvent("/test", "large");
    await button(large, "Show more (139,900 left)").waitFor();
    const binary = await openEvent("/test", "binary");
    expect(await binary.getByRole("group", { name: "Raw payload" }).textContent()).toMatch(
      /^0000 {2}fe fe .{4000,5000}$/s,
    );
  });

  test("leads to the dead letter of an event that was not stored", async () => {
    await sql(
      suite.weir,
      `create function reject_event() returns trigger language plpgsql as $$ begin
         if new.type = 'rejected' then raise exception 'not this one' using errcode = '22023'; end if; return new; end $$;
       create trigger rejecting before insert on events.event for each row execute function reject_event()`,
    );
    const page = await openEvents();
    await button(page, "Send a test event").click();
    await page.getByRole("dialog").getByLabel("Type").fill("rejected");
    await button(page, "Send").click();
    await page.getByText("This event is not stored").waitFor();
    expect(await page.getByRole("link", { name: "View the dead letter" }).getAttribute("href")).toContain(
      "/dead-letters?name=deadLetters",
    );
    await screenshot(page, "event-dead-lettered");
  });
});

test("the table previews payloads, in a search and live", async () => {
  const source = "/previews";
  const payloads = [{ note: HOSTILE_HTML }, "x".repeat(5_000), Uint8Array.of(0xff, 0, 1), undefined];
  await store(
    suite.weir,
    payloads.map((data, index) => ({ id: String(index), source, subject: "one-key", data })),
  );
  const page = await openEvents({ filter: `source = "${source}"` });
  const shown = async () => (await rows(page).locator("[data-column=payload]").allTextContents()).toSorted();
  const expected = ["", "3 B, binary", `${"x".repeat(200)}…`, JSON.stringify(payloads[0])];
  await expect.poll(shown).toEqual(expected);
  await screenshot(page, "events-previews");
  await page.getByRole("switch", { name: "Live" }).click();
  await button(page, "Pause").waitFor();
  await expect.poll(shown).toEqual(expected);
});
