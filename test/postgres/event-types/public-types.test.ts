import { expect, onTestFinished, test, vi } from "vitest";

import { createPublicTypes } from "#postgres/event-types/public-types.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

test("the public types follow another process's change within five seconds, and are never older", async () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const types = createPublicTypes(suite.db);
  const after = async (statement: string): Promise<ReadonlySet<string>> => {
    await suite.db.pool.query(statement);
    vi.advanceTimersByTime(5_001);
    return types.current();
  };
  const first = await after(
    "insert into admin.event_type values ('a', '', '', '', true, false), ('b', '', '', '', false, false)",
  );
  expect([...first]).toEqual(["a"]);
  expect(await after("update admin.event_type set description = 'changed'")).toBe(first);
  expect([...(await after("update admin.event_type set public = not public"))]).toEqual(["b"]);

  await expect(after("alter table admin.event_type rename to lost")).rejects.toThrow("event_type");
  await suite.db.pool.query("alter table admin.lost rename to event_type");
  expect([...(await types.current())]).toEqual(["b"]);
});
