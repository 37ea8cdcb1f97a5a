import { type Locator, type Page } from "playwright-core";

import { type CloudEventInit, formatEventName } from "../../sdk/index.ts";
import { shopTraffic, store } from "./events-traffic.ts";
import { type ConsoleSuite, useConsole } from "../support/console/fixture.ts";

export const TRAFFIC: readonly Partial<CloudEventInit>[] = shopTraffic(1100);
export const FAILURES: typeof TRAFFIC = TRAFFIC.filter(({ type }) => type === "com.acme.payment.failed");

export const rows = (page: Page): Locator => page.getByRole("rowgroup").getByRole("row");
export const panel = (page: Page, name: string): Locator => page.getByRole("region", { name });
export const param = (page: Page, name: string): string | null => new URL(page.url()).searchParams.get(name);

export async function untilTotal(page: Page, count: number): Promise<void> {
  await panel(page, "Results")
    .getByText(new RegExp(`^${count.toLocaleString("en")} events?$`))
    .waitFor();
}

/** A console for the Events page and the Event page, shared by the tests of one file. */
export interface EventsSuite {
  readonly suite: ConsoleSuite;
  readonly openEvents: (params?: Record<string, string>) => Promise<Page>;
  readonly openEvent: (source: string, id: string) => Promise<Page>;
  /** Stores {@link TRAFFIC} once. It is for `beforeEach`, which unlike `beforeAll` does not run where the tests are skipped. */
  readonly storeTraffic: () => Promise<void>;
}

export function useEvents(): EventsSuite {
  const suite = useConsole({
    env: {
      WEIR_SECRET_KEYS: Buffer.alloc(32, 1).toString("base64"),
      WEIR_WEBHOOK_ALLOWED_NETWORKS: "127.0.0.0/8",
      WEIR_CONSOLE_TRACE_URL: "https://traces.example/trace/{traceId}",
    },
  });

  let stored: Promise<void> | undefined;
  return {
    suite,
    openEvents: (params = {}) => suite.open(`events?${String(new URLSearchParams(params))}`),
    openEvent: (source, id) => suite.open(`event?name=${encodeURIComponent(formatEventName(source, id))}`),
    storeTraffic: () => (stored ??= store(suite.weir, TRAFFIC)),
  };
}
