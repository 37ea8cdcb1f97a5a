import { type FrameLocator, type Locator, type Page } from "playwright-core";
import { expect } from "vitest";

import { expectAccessible, screenshot } from "./fixture.ts";

/** The button with exactly this name. */
export function button(within: Page | Locator | FrameLocator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

/** The data rows of a table. */
export function rows(within: Page | Locator | FrameLocator, table: string): Locator {
  return within.getByRole("table", { name: table, exact: true }).locator("tbody tr");
}

/** Waits until a text is visible. */
export async function expectText(
  within: Page | Locator | FrameLocator,
  text: string | RegExp,
): Promise<void> {
  await within.getByText(text).first().waitFor();
}

/** Checks a view with axe-core once it has loaded, and takes its screenshots. */
export async function review(page: Page, name: string): Promise<void> {
  await expect.poll(() => page.getByRole("progressbar").count()).toBe(0);
  await screenshot(page, name);
  await expectAccessible(page);
}

/** Reviews a view, and also takes its screenshots at a phone's width. */
export async function reviewBothWidths(page: Page, name: string): Promise<void> {
  await review(page, name);
  await page.setViewportSize({ width: 390, height: 844 });
  await screenshot(page, `${name}-phone`);
  await page.setViewportSize({ width: 1440, height: 900 });
}

/** Confirms the open dialog, after checking that its action is disabled until the phrase is typed. */
export async function confirm(page: Page, phrase: string, action: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  const field = dialog.getByLabel(`Type ${phrase} to confirm`);
  await field.waitFor();
  expect(await button(dialog, action).isDisabled()).toBe(true);
  await field.fill(phrase);
  await button(dialog, action).click();
}

/** Expects a button to be disabled because the token lacks a scope. */
export async function expectNeedsScope(page: Page, name: string, scope: string): Promise<void> {
  expect(await button(page, name).getAttribute("aria-description")).toContain(scope);
  expect(await button(page, name).isDisabled()).toBe(true);
}

/** Opens a page from the sidebar. */
export async function goTo(page: Page, name: string): Promise<void> {
  await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
}
