import { expect, test } from "vitest";
import { createResumePoint } from "./resume-point.ts";

/** A sixteenth of what may be on the way. */
const PART = "x".repeat(64 * 1024);

test("goes on from before what a pipe may still hold", () => {
  const trail = createResumePoint({ isPipe: true }, 0);
  trail.advance(1);
  expect(trail).toMatchObject({ place: 1, note: "" });
  for (let place = 2; place <= 18; place++) trail.advance(place, PART);
  // 17 parts were written since the first place, and 16 since the second.
  expect(trail).toMatchObject({ place: 2, note: expect.stringContaining("come again") as string });
  trail.advance(19, PART.repeat(100));
  expect(trail.position).toBe(18);
});

test("goes on from the last place on a file and on a terminal", () => {
  const trail = createResumePoint({ isPipe: false }, 0);
  trail.advance(1, PART);
  trail.advance(2);
  expect(trail).toMatchObject({ place: 2, note: "" });
});
