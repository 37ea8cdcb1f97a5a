import { create, type MessageInitShape } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";

import { parseFilter, parseStoredFilter } from "#core/filter/parse.ts";
import { Provider } from "#gen/weir/v1/signature_pb.ts";
import { type Source, SourceSchema } from "#gen/weir/v1/source_pb.ts";
import { forwardingOf, restrictToSource, sourceRequiredBy } from "./forwarding.ts";

const NAME = "sources/payments";
const CONDITION = 'principal = "sources/payments"';

function sourceWith(fields: MessageInitShape<typeof SourceSchema>): Source {
  return { ...create(SourceSchema, fields), name: NAME };
}

describe("restrictToSource", () => {
  it.each([
    [" ", CONDITION],
    ["type = a.*", `${CONDITION} AND type = a.*`],
    ["type = a OR type = b", `${CONDITION} AND (type = a OR type = b)`],
    [`${CONDITION} OR type = b`, `${CONDITION} AND (${CONDITION} OR type = b)`],
    [`NOT ${CONDITION}`, `${CONDITION} AND NOT ${CONDITION}`],
    ['principal = "sources/pay*"', `${CONDITION} AND principal = "sources/pay*"`],
    ['principal >= "sources/payments"', `${CONDITION} AND principal >= "sources/payments"`],
    ['subject = "sources/payments"', `${CONDITION} AND subject = "sources/payments"`],
    ["type = a principal = sources/payments", "type = a principal = sources/payments"],
  ])("turns %j into %j", (filter, restricted) => {
    expect(restrictToSource(filter, NAME)).toBe(restricted);
  });

  it("keeps a valid filter within the source, and an invalid one invalid", async () => {
    const word = fc.constantFrom("OR", "AND", "NOT", "-", "(", ")", '"', "type = a", "id:*", CONDITION);
    await fc.assert(
      fc.property(fc.array(word, { maxLength: 6 }), (words) => {
        const filter = words.join(" ");
        const restricted = restrictToSource(filter, NAME);
        expect(parseFilter(restricted).ok).toBe(parseFilter(filter).ok);
        expect(sourceRequiredBy(restricted)).toBe(parseStoredFilter(filter).ok ? NAME : undefined);
      }),
      { numRuns: 2_000, seed: 1, examples: [[["type = a", ")", "OR", "(", "id:*"]]] },
    );
  });
});

describe("forwardingOf", () => {
  it("puts a token in its header as it is, and forwards the headers that the source's creator named", () => {
    const source = sourceWith({
      scheme: { provider: Provider.TOKEN, header: "Authorization", value: "Bearer ${signature}" },
      locations: { id: "body:id", type: "header:X-Kind" },
    });
    const { headers, eventHeaders, extraSignature } = forwardingOf(source, "a$&b").webhook;
    expect(headers).toEqual({ Authorization: "Bearer a$&b" });
    expect(eventHeaders).toEqual({ "X-Kind": "${ext.providertype}" });
    expect(extraSignature).toBeUndefined();
  });

  it("signs for a GitLab handler whose secret can be a signing token", () => {
    const source = sourceWith({ scheme: { provider: Provider.GITLAB } });
    const secret = `whsec_${"A".repeat(43)}=`;
    expect([secret, "a token"].map((each) => forwardingOf(source, each).secret)).toEqual([secret, ""]);
  });

  it("forwards a provider's header once if it is the subject too", () => {
    const source = sourceWith({
      scheme: { provider: Provider.LINEAR },
      locations: { subject: "header:linear-event" },
    });
    expect(Object.keys(forwardingOf(source, "secret").webhook.eventHeaders)).toEqual([
      "Linear-Delivery",
      "Linear-Event",
    ]);
  });

  it("needs a secret and a provider that it knows", () => {
    expect(() => forwardingOf(sourceWith({ scheme: { provider: Provider.STRIPE } }), "")).toThrow(/secret/);
    const unknown = sourceWith({ scheme: { provider: 99 as Provider } });
    expect(() => forwardingOf(unknown, "secret")).toThrow(/Upgrade/);
  });
});
