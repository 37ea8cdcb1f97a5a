import { expect, test } from "vitest";
import { parseFilter } from "#core/filter/parse.ts";
import { adviceFor } from "./advice.ts";

const TIME = "add a time range, such as time >= now-1d";
const INDEX =
  "add an indexed condition (= on type, source, subject, severity, ext.NAME or data.PATH, data.PATH > NUMBER, tags:VALUE, or a word)";

test.each([
  ["", [TIME, INDEX]],
  ["data.x:* AND -type = a", [TIME, INDEX]],
  ["data.x:* time <= now-1d", [TIME, INDEX]],
  ["type = a OR time > now-1d", [TIME, INDEX]],
  ["type = a", [TIME]],
  ["time >= now-1h data.x:*", [INDEX]],
  ["receive_time >= now-1h data.x:*", [INDEX]],
  ["time >= now-1h word", ["shorten the time range or add another condition"]],
])("the advice for %j names what the filter lacks", (text, lacks) => {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error(parsed.violations[0].description);
  expect(adviceFor({ filter: parsed.value, now: 0 })).toBe(`Narrow the filter: ${lacks.join("; ")}.`);
});
