import type { DescField, DescMessage } from "@bufbuild/protobuf";
import { FeatureSet_FieldPresence } from "@bufbuild/protobuf/wkt";
import { join } from "node:path";
import { expect, test } from "vitest";

import { COMMENTS } from "../../sdk/gen/comments.ts";
import { read, ROOT } from "../support/markdown.ts";
import { loadMethods } from "../support/sdk/methods.ts";

const PAGE = "docs/reference/api.md";
const HEAD = "| Method | Preview | Default |\n|---|---|---|\n";

/** What previews the methods that have no field for it. */
const PREVIEW_METHODS: Readonly<Record<string, string>> = {
  batchCreateEvents: "validateEvent",
  createEvent: "validateEvent",
  retrySelectedDeliveries: "summarizeDeliveries",
  streamEvents: "validateEvent",
  testSubscription: "previewWebhook",
  updateSubscription: "validateSubscriptionUpdate",
};

const methods = await loadMethods();

const previewFieldOf = ({ field }: DescMessage): DescField | undefined =>
  field["dryRun"] ?? field["validateOnly"];

/** A field needs `optional` to be true by default. */
const defaultOf = ({ presence }: DescField): boolean => presence === FeatureSet_FieldPresence.EXPLICIT;

test("the comment of each preview field agrees with its default", () => {
  const fields = methods.flatMap(({ input }) => previewFieldOf(input) ?? []);
  const commentOf = ({ parent, name }: DescField): string => COMMENTS[`${parent.typeName}.${name}`]!;
  const wrong = fields.filter((field) => /\btrue\b/i.test(commentOf(field)) !== defaultOf(field));
  expect(wrong.map(String)).toEqual([]);
});

test("the API reference has each method's preview field and its default", async () => {
  const rows = methods.flatMap(({ name, localName, input }) => {
    const field = previewFieldOf(input);
    if (field !== undefined) return [`| \`${name}\` | \`${field.name}\` | \`${defaultOf(field)}\` |\n`];
    if (!(localName in PREVIEW_METHODS)) return [];
    const other = methods.find((each) => each.localName === PREVIEW_METHODS[localName])!;
    return [`| \`${name}\` | Call \`${other.name}\` instead. | – |\n`];
  });
  const [before, after] = read(PAGE).split(HEAD);
  const page = before + HEAD + rows.toSorted().join("") + after!.replace(/^(\|.*\n)*/, "");
  await expect(page, "After changing proto/, run: npm test -- docs/previews --update").toMatchFileSnapshot(
    join(ROOT, PAGE),
  );
});
