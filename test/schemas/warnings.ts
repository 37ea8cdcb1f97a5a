import { onTestFinished, vi } from "vitest";

/** Collects what `console.warn` is given during the running test. */
export function captureWarnings(): string[] {
  const warnings: string[] = [];
  const spy = vi.spyOn(console, "warn").mockImplementation((text: string) => void warnings.push(text));
  onTestFinished(() => spy.mockRestore());
  return warnings;
}
