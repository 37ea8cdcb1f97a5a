import hooks from "@octokit/webhooks-examples" with { type: "json" };
import { expect, test } from "vitest";

import { formatEventTypeName } from "../../sdk/event-types.ts";
import { store, useFixture } from "../support/event-types/fixture.ts";
import { compileErrors, expectAsyncApi } from "../support/event-types/tools.ts";

const suite = useFixture();

// The package's types declare a default export, but the module is plain JSON.
const DEFINITIONS = hooks as unknown as readonly { name: string; examples: readonly object[] }[];

test("schemas inferred from half of GitHub's examples accept most others, and generate valid files", async ({
  annotate,
}) => {
  const { eventTypes } = suite.client;
  const others = { checked: 0, invalid: 0 };
  const declarations: string[] = [];
  for (const { name: hook, examples } of DEFINITIONS) {
    const type = `com.github.${hook}`;
    const name = formatEventTypeName(type);
    const [sample, rest] = [0, 1].map((half) => examples.filter((_, index) => index % 2 === half)) as [
      object[],
      object[],
    ];
    await store(suite.client, type, sample);
    const { schema, sampled } = await eventTypes.inferSchema({ name });
    expect(sampled).toBe(sample.length);
    await eventTypes.updateEventType({ eventType: { name, schema, example: JSON.stringify(sample[0]) } });
    expect(await eventTypes.checkEvents({ name })).toMatchObject({ checked: sampled, invalid: 0 });

    if (rest.length > 0) await store(suite.client, type, rest);
    const { checked, invalid } = await eventTypes.checkEvents({ name });
    others.checked += checked - sampled;
    others.invalid += invalid;
    declarations.push(`void (${JSON.stringify(sample)} satisfies Events["${type}"][]);`);
  }
  await annotate(`${others.checked - others.invalid} of ${others.checked} other examples match`);
  expect(others.invalid / others.checked).toBeLessThan(0.5);

  const { stdout: events } = await suite.types("generate");
  const program = `import type { Events } from "./events.js";\n${declarations.join("\n")}`;
  expect(await compileErrors({ "events.ts": events, "program.ts": program })).toBe("");
  expect(await expectAsyncApi((await suite.types("export")).stdout)).toHaveLength(DEFINITIONS.length);
}, 300_000);
