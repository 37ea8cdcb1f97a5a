import { describe, expect, test } from "vitest";

import { createTextSearch } from "./text-search.ts";

describe("an address", () => {
  const search = createTextSearch("lou@example.com");

  test.each([
    "lou@example.com",
    "Lou@Example.COM",
    "ｌｏｕ＠ｅｘａｍｐｌｅ．ｃｏｍ",
    "連絡先はlou@example.comです",
    "Write to lou@example.com.",
    "Lou <lou@example.com>, mary@example.com",
    "mailto:lou@example.com?subject=hi",
    "_lou@example.com_",
    "b'lou@example.com'",
    "malou@example.com and lou@example.com",
    String.raw`{"text":"Contact:\nlou@example.com"}`,
    String.raw`"\\u003clou\\u0040example.com\\u003e"`,
    "/bye?email=lou%40example.com&x=1",
    "?q=write+to+lou%40example.com",
    "?next=%2Fbye%3Femail%3Dlou%2540example.com",
    "%7B%22text%22%3A%22Hi%5Cnlou%40example.com%22%7D",
    String.raw`{"log":"\u001b[32mlou@example.com\u001b[0m"}`,
    "100% of lou%40example.com%E3",
  ])("is found in %s", (text) => expect(search(text)).toBe(true));

  test.each([
    "malou@example.com",
    "1lou@example.com",
    "mary.lou@example.com",
    "Mary_Lou@example.com",
    "mary-lou@example.com",
    "mary+lou@example.com",
    "o'lou@example.com",
    "zoé.lou@example.com",
    "zélou@example.com",
    "o’lou@example.com",
    "o&apos;lou@example.com",
    String.raw`mary\_lou@example.com`,
    "иван.lou@example.com",
    "mary.lou%40example.com",
    "mary%2Blou%40example.com",
    String.raw`mary\u002elou@example.com`,
    "lou@example.community",
    "lou@example.com.au",
    "lou@example.com%2Eau",
    "lou@example.com-mail.net",
    "lou@example.org",
    "",
  ])("is not found in %s", (text) => expect(search(text)).toBe(false));
});

test.each([
  ["90210", '{"user_id":90210}', true],
  ["90210", "user-90210.json", true],
  ["90210", "902101 190210 a90210", false],
  ["90210", "90210%31", false],
  ["René", "RENE\u0301 wrote", true],
  ["Rene\u0301", "ren%C3%A9", true],
  ["René", "ren%E9", true],
  ["René", "Renée", false],
  ["Rene", "René", false],
  ["Strauß", "STRAUSS", true],
  ["İpek", "ipek", true],
  ["ΟΔΥΣΣΕΥΣ", "οδυσσευς", true],
  ["Acme", "Acme™", true],
  ["Lou Reed", "?name=Lou+Reed", true],
  ["Lou Reed", String.raw`Lou \n Reed`, true],
  ["山田太郎", String.raw`\u5c71\u7530\u592a\u90ce様`, true],
  ["+4915112345", "tel=%2B4915112345", true],
  [String.raw`CORP\nancy`, String.raw`{"user":"corp\\nancy"}`, true],
  ["p%41ss", "p%2541ss", true],
  ["a.*b", "a to b", false],
  ["@example.com", "lou@example.com", true],
  ["@example.com", "lou@example.com.au", false],
  ["ab-ab", "xab-ab-ab", true],
])("%s in %s: %s", (wanted, text, isFound) => expect(createTextSearch(wanted)(text)).toBe(isFound));

test("it is found under any mix of escapes", () => {
  const search = createTextSearch("zoë@example.com");
  const escapeAll = (text: string): string =>
    JSON.stringify(text).replace(/[@ë]/g, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`);
  let texts: readonly (readonly [string, boolean])[] = [
    ["To:\nZoë@example.com\n", true],
    ["To:\nmary.zoë@example.com\n", false],
  ];
  for (let layer = 0; layer < 4; layer += 1) {
    texts = texts.flatMap(([text, isFound]) =>
      [JSON.stringify(text), escapeAll(text), encodeURIComponent(text)].map(
        (each) => [each, isFound] as const,
      ),
    );
    expect(texts.filter(([text, isFound]) => search(text) !== isFound)).toEqual([]);
  }
});

test("with too many layers of escapes, it does not claim that the text is absent", () => {
  expect(createTextSearch("lou@example.com")(`lou%${"25".repeat(100)}40example.com`)).toBeUndefined();
});

test("it reads large texts that are almost matches, or all combining marks", () => {
  expect(createTextSearch("a".repeat(1_000))("a".repeat(1_000_000))).toBe(false);
  expect(createTextSearch("René")(`${"\u0301\u0323".repeat(200_000)} rené`)).toBe(true);
});
