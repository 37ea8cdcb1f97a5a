import * as fc from "fast-check";
import { describe, expect, it } from "vitest";

import { parseTimestamp } from "../encoding/timestamp.ts";
import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";
import { type CloudEvent } from "../event.ts";
import { MAX_RENDERED_BYTES, parseTemplate } from "./template.ts";

const EVENT: CloudEvent = {
  id: "1",
  source: "/shop",
  type: "order.placed",
  subject: 'a "b"\n\\',
  time: parseTimestamp("2026-01-02T03:04:05.123456789+01:00"),
  datacontenttype: "application/json",
  dataschema: undefined,
  extensions: new Map([
    ["severitytext", "warn2"],
    ["tags", "a, b"],
    ["tenant", "7"],
  ]),
  data: undefined,
};

function render(template: string, data = "{}", changes: Partial<CloudEvent> = {}): string | undefined {
  const parsed = parseTemplate(template);
  if (!parsed.ok) throw new Error(parsed.violations[0].description);
  const event = { ...EVENT, data: { bytes: encodeUtf8(data), protoType: undefined }, ...changes };
  const position = { topic: "events", partition: 2, offset: 9007199254740993n };
  const bytes = parsed.value({ event, acceptTime: 1_500, principal: "alice", position });
  return bytes && decodeUtf8(bytes);
}

const DATA = String.raw`{"n": 12345678901234567890.10, "ok": false, "none": null, "o": {"2": 1e400, "1": "\u00e9"},
  "items": [{"sku": "x"}, 2], "a}b": 1, "twice": 1, "twice": 2, "code": "${"${id}"}"}
`;

describe("a lone placeholder", () => {
  it("reaches into the JSON in a form's field payload, and has only the fields for the whole form", () => {
    const form = { datacontenttype: "application/x-www-form-urlencoded" };
    expect(JSON.parse(render('["${data.a}", "${data}"]', 'payload={"a":1}', form)!)).toEqual([
      1,
      { payload: '{"a":1}' },
    ]);
  });

  it.each([
    ["data.n", "12345678901234567890.10"],
    [" data.ok ", "false"],
    ["data.o", String.raw`{"2": 1e400, "1": "\u00e9"}`],
    ["data.items[0].sku", '"x"'],
    ["data.'a}b'", "1"],
    ["data.twice", "2"],
    ["data.code", '"${id}"'],
    ["data", DATA.trim()],
    ["time", '"2026-01-02T03:04:05.123456789+01:00"'],
    ["receive_time", '"1970-01-01T00:00:01.500Z"'],
    ["offset", "9007199254740993"],
    ["severity", '"WARN"'],
    ["principal", '"alice"'],
    ["tags", '["a","b"]'],
    ["ext.tenant", '"7"'],
  ])("%s keeps its type and spelling", (field, json) => {
    expect(render(`["\${${field}}"]`, DATA)).toBe(`[${json}]`);
  });

  it.each(
    "dataschema ext.none data.x.y data.items[2] data.items.length data.o[1] data.n.x data.constructor".split(
      " ",
    ),
  )("%s, which is missing, is null", (field) => expect(render(`"\${${field}}"`, DATA)).toBe("null"));

  it("passes on an unpaired surrogate, NUL and a huge number as they were written", () => {
    const template = '["${data.a}", "<${data.a}>", "${data.n}"]';
    for (const n of ["1", "1e999"])
      expect(render(template, `\ufeff{"a":"\\ud83d \\u0000","n":${n}}`)).toBe(
        String.raw`["\ud83d \u0000", "<\ud83d \u0000>", ${n}]`,
      );
  });

  it("reads a form's fields, XML, and text in its charset", () => {
    const datacontenttype = "application/x-www-form-urlencoded";
    expect(render('["${data.a}", "${data.b}"]', "a=%22&b=1&b=2", { datacontenttype })).toBe(
      '["\\"", ["1","2"]]',
    );
    const data = { bytes: Uint8Array.of(0x3c, 0xfc, 0x2f, 0x3e), protoType: undefined };
    expect(render('"${data}"', "", { datacontenttype: "application/xml; charset=latin1", data })).toBe(
      '"<ü/>"',
    );
  });

  it("reads a text payload as a string, and nothing from binary data or broken JSON", () => {
    const template = '["${data}", "${data.a}"]';
    expect(render(template, '{"a":1}', { datacontenttype: "text/plain" })).toBe('["{\\"a\\":1}", null]');
    expect(render(template, '{"a":1}', { datacontenttype: "image/png" })).toBe("[null, null]");
    expect(render(template, '1, "injected": {')).toBe("[null, null]");
  });
});

describe("a placeholder inside text", () => {
  it("is escaped, and empty if it is missing or null", () => {
    const text = "${subject}|$${data.n}|${data.x}${data.none}|${data.items}";
    expect(JSON.parse(render(JSON.stringify({ text }), DATA)!)).toEqual({
      text: 'a "b"\n\\|$12345678901234567890.10||[{"sku": "x"}, 2]',
    });
  });

  it("cannot change the structure of the output, whatever the event holds", async () => {
    const text = fc.string({ unit: fc.constantFrom('"', "\\", "${", "}", ":", ",", "\n", "😀", "u0022") });
    const property = fc.property(text, text, fc.jsonValue(), (subject, a, b) => {
      const output = render(
        '{"text": "<${subject}\\"${data.a}>", "b": "${data.b}"}',
        JSON.stringify({ a, b }),
        {
          subject,
        },
      );
      expect(JSON.stringify(JSON.parse(output!))).toBe(JSON.stringify({ text: `<${subject}"${a}>`, b }));
    });
    await fc.assert(property);
  });
});

describe("a modifier", () => {
  const fill = (placeholder: string, a: unknown): unknown =>
    JSON.parse(render(JSON.stringify(placeholder), JSON.stringify({ a }))!);

  it("keeps Slack from reading mentions and links, however the producer escaped them", () => {
    const data = String.raw`{"a": "<!channel> \u003chttps://evil.example|bank> & \"co\""}`;
    expect(JSON.parse(render('"<b> ${data.a:slack}"', data)!)).toBe(
      '<b> &lt;!channel&gt; &lt;https://evil.example|bank&gt; &amp; "co"',
    );
  });

  it.each(["${data.a:cut=3:slack}", "${ data.a : slack : cut=3 }"])(
    "%s cuts before it escapes",
    (placeholder) => {
      expect(fill(placeholder, "a<>b")).toBe("a&lt;&gt;");
    },
  );

  it.each([
    ["abc", "abc"],
    ["abcd", "abc"],
    ["ab😀", "ab"],
    ["abe\u0301", "ab"],
    ["a🇩🇪", "a"],
    ["a👩‍👩‍👧", "a"],
  ])("cuts %s to three, and never inside a character", (text, expected) => {
    expect(fill("${data.a:cut=3}", text)).toBe(expected);
  });

  it("makes text of any value", () => {
    expect([12345, null, { b: "<" }].map((a) => fill("${data.a:slack}", a))).toEqual([
      "12345",
      "",
      '{"b":"&lt;"}',
    ]);
    expect(fill("${data:cut=4}", 1)).toBe('{"a"');
  });

  it("is not read from a quoted name", () => {
    expect(render(`"\${data.'a:slack'}"`, '{"a:slack": 1}')).toBe("1");
  });
});

it("keeps the rest of a template as it is written", () => {
  const template = String.raw`{ "big": 98765432109876543210, "literal": "\u0024{id} $5 {x}" }`;
  expect(render(template)).toBe(template);
});

it("has no output beyond the limit, which counts bytes", () => {
  const fitting = JSON.stringify("é".repeat(MAX_RENDERED_BYTES / 2 - 1));
  expect(render('"${data}"', fitting)).toBe(fitting);
  expect(render('["${data}"]', fitting)).toBeUndefined();
});

it.each([
  ["", "Give a template"],
  ['{"a": ${data.a}}', "Placeholders go inside quotes"],
  ['"${subjet}"', "Did you mean subject?"],
  ['"${subject"', "no closing brace"],
  ['"${}"', "Unknown field"],
  ['"${data.a || 1}"', "holds one field"],
  ['"${subject:slak}"', 'Unknown modifier "slak"'],
  ['"${subject:}"', "Unknown modifier"],
  ['"${subject:cut=0}"', "from 1 to 40000"],
  ['"${data.items[*]}"', "Give an index"],
  ['{"${id}" : 1}', "Only values"],
  [JSON.stringify("é".repeat(40_000)), "longer than 65536 bytes"],
])("rejects template %#, and says why", (template, reason) => {
  expect(() => render(template)).toThrow(reason);
});
