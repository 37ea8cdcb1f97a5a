import { expect, test } from "vitest";
import { createResumePoint } from "./resume-point.ts";

/** A sixteenth of what a pipe is assumed to buffer. */
const PART = "x".repeat(64 * 1024);

test("resumes from before anything that a pipe may still hold", () => {
  const resumePoint = createResumePoint({ isPipe: true }, 0);
  resumePoint.advance(1);
  expect(resumePoint).toMatchObject({ position: 1, note: "" });
  for (let position = 2; position <= 18; position++) resumePoint.advance(position, PART);
  // 17 parts were written since position 1, and 16 since position 2.
  expect(resumePoint).toMatchObject({
    position: 2,
    note: expect.stringContaining("will be repeated") as string,
  });
  resumePoint.advance(19, PART.repeat(100));
  expect(resumePoint.position).toBe(18);
});

test("resumes from the last position for a file or a terminal", () => {
  const resumePoint = createResumePoint({ isPipe: false }, 0);
  resumePoint.advance(1, PART);
  resumePoint.advance(2);
  expect(resumePoint).toMatchObject({ position: 2, note: "" });
});
