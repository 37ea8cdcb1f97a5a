const JSON_TYPE = "application/json";
const FORM = "application/x-www-form-urlencoded";
const CUSTOMER = '"customer":{"email":"kim@example.com"}';

/** Payloads as people send them, by event id. */
export const PAYLOADS: Readonly<Record<string, readonly [datacontenttype: string, data: Buffer]>> = {
  plain: [JSON_TYPE, Buffer.from(`{${CUSTOMER}}`)],
  "cut-emoji": [JSON_TYPE, Buffer.from(String.raw`{${CUSTOMER},"amount":120,"preview":"Thanks \ud83d"}`)],
  nul: [JSON_TYPE, Buffer.from(String.raw`{${CUSTOMER},"note":"x\u0000"}`)],
  bom: [JSON_TYPE, Buffer.from(`\ufeff{${CUSTOMER}}`)],
  "utf-16": [JSON_TYPE, Buffer.from(`\ufeff{${CUSTOMER},"order":4711}`, "utf16le")],
  nan: [JSON_TYPE, Buffer.from(`{${CUSTOMER},"score":NaN}`)],
  xml: ["application/xml", Buffer.from("<c><email>kim@example.com</email></c>")],
  lines: ["application/x-ndjson", Buffer.from(`{"order":4711}\n{"text":"Hi\\nkim\\u0040example.com"}\n`)],
  form: [FORM, Buffer.from("email=kim%40example.com&amount=120&tag=new&tag=big+order")],
  latin1: ["text/plain; charset=iso-8859-1", Buffer.from("Grüße, kim@example.com", "latin1")],
  binary: ["application/octet-stream", Buffer.from("kim@example.com")],
  "id-number": [JSON_TYPE, Buffer.from('{"user_id":90210}')],
  "id-string": [JSON_TYPE, Buffer.from('{"user_id":"90210"}')],
  "other-numbers": [JSON_TYPE, Buffer.from('{"a":[902101,90210.5,-90210,4.711e3]}')],
};

/** Filters, and the ids in {@link PAYLOADS} that each matches, in that order. */
export const FILTERS: readonly (readonly [filter: string, ids: readonly string[]])[] = [
  ['data.customer.email = "kim@example.com"', ["plain", "cut-emoji", "nul", "bom", "utf-16"]],
  ["data.amount > 100", ["cut-emoji"]],
  ["data.customer:* NOT data.amount > 100", ["plain", "nul", "bom", "utf-16"]],
  ['data.preview = "Thanks *"', ["cut-emoji"]],
  [String.raw`data.note = "x\ufffd"`, ["nul"]],
  ["data.note = x", []],
  ['data.email = "kim@example.com"', ["form"]],
  ['data.amount = "120" data.tag:new data.tag[1] = "big order"', ["form"]],
  ['"kim@example.com"', ["plain", "cut-emoji", "nul", "bom", "utf-16", "xml", "lines", "form", "latin1"]],
  ['grüße "GRÜßE, kim"', ["latin1"]],
  ["90210 data.user_id:*", ["id-number", "id-string"]],
  ["90210 data.a:*", []],
  ['"-90210"', ["other-numbers"]],
  ["4711", ["utf-16", "lines", "other-numbers"]],
  ["data.user_id = 90210", ["id-number"]],
];
