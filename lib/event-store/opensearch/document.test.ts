import { expect, test } from "vitest";

import { examine } from "#core/filter/examine.ts";
import { stored } from "#core/testing/event-sketch.ts";

import { encodeDocument, type Source, toDocument, toRecord } from "./document.ts";

type Encoded = Source & { readonly severity?: number };

/** The severity in the index, in a list of events, and for a filter. */
function severitiesOf(source: Encoded): unknown[] {
  return [source.severity, toRecord(source).event.severity, examine(toDocument(source).stored).severity()];
}

test("a document keeps the severity with which it was indexed, also when it is written again", () => {
  const document = { stored: stored({ extensions: { severitytext: "WARNING" } }), storedAt: 1n, log: 0n };
  const { severity, ...source } = JSON.parse(encodeDocument(document)) as Encoded;
  expect(severitiesOf({ ...source, severity: severity! })).toEqual([13, 13, 13]);

  // As a release wrote it that did not know the level.
  const old = {
    attributes: JSON.stringify({ ...JSON.parse(source.attributes), hasSeverityByLevel: undefined }),
  };
  for (const each of [old, JSON.parse(encodeDocument(toDocument(old))) as Encoded])
    expect(severitiesOf(each)).toEqual([undefined, undefined, undefined]);
});
