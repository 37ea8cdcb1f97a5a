import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";

import { DEPLOY } from "../support/programs/find.ts";

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly annotations: { readonly runbook_url: string };
}

interface Panel {
  readonly title: string;
  readonly gridPos: { readonly y: number };
  readonly targets?: readonly { readonly expr: string }[];
  readonly fieldConfig?: {
    readonly defaults: { readonly thresholds?: { readonly steps: { color: string; value: number }[] } };
  };
}

/** Reads a file by its path from deploy/. */
export function read(path: string): string {
  return readFileSync(join(DEPLOY, path), "utf8");
}

/** Every alert rule. */
export const RULES: readonly Rule[] = (
  parse(read("prometheus/alerts.yaml")) as { groups: { rules: Rule[] }[] }
).groups.flatMap(({ rules }) => rules);

/** Every panel of the dashboard. */
export const PANELS: readonly Panel[] = (JSON.parse(read("grafana/dashboard.json")) as { panels: Panel[] })
  .panels;

/** Every query of the dashboard. */
export const QUERIES: readonly string[] = PANELS.flatMap(({ targets = [] }) =>
  targets.map(({ expr }) => expr),
);
