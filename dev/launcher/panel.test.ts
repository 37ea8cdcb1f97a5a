import { execFileSync } from "node:child_process";
import { describe, expect, it } from "vitest";

import { demoCommand } from "./command.ts";
import { panel, postLine, quote, searchLine } from "./panel.ts";

const facts = { command: "weir", url: "http://127.0.0.1:8080", token: "aaa.bbb.ccc" };

/** Splits a line into words with a real shell. */
function words(line: string, shell = "sh"): string[] {
  // Separate words with NUL, because a word may contain a newline.
  const script = `show() { for word; do printf '%s\\000' "$word"; done; }; show ${line}`;
  return execFileSync(shell, ["-c", script], { encoding: "utf8" }).split("\0").slice(0, -1);
}

describe("quote", () => {
  it.each([
    ["plain"],
    ["two words"],
    ["it's"],
    ['$HOME `id` \\ "x" !1'],
    [""],
    ["line\nend"],
    ["*?[a]~#&|;<>()"],
  ])("quotes %j as one word", (text) => {
    expect(words(quote(text))).toEqual([text]);
  });
});

describe.each(["sh", "bash"])("the panel's commands, pasted into %s", (shell) => {
  it("post an event with the token, a new id and the current time", () => {
    const line = words(postLine(facts), shell);
    expect(line.slice(0, 3)).toEqual(["curl", "-sS", "http://127.0.0.1:8080/v1/events"]);
    expect(line).toContain("Authorization: Bearer aaa.bbb.ccc");
    expect(line).toContain("Content-Type: application/cloudevents+json");
    const event = JSON.parse(line.at(-1) ?? "") as Record<string, string>;
    expect(event).toMatchObject({ specversion: "1.0", source: "/hello", type: "com.example.hello" });
    expect(event["id"]).toMatch(/^hello-\d+$/);
    expect(Math.abs(Date.parse(event["time"] ?? "") - Date.now())).toBeLessThan(60_000);
  });

  it("search for that event with the URL and the token", () => {
    expect(words(searchLine(facts), shell)).toEqual([
      "WEIR_URL=http://127.0.0.1:8080",
      "WEIR_TOKEN=aaa.bbb.ccc",
      "weir",
      "export",
      "--format",
      "readable",
      'source = "/hello"',
    ]);
  });
});

describe("the panel's commands for a TLS server", () => {
  const tls = { ...facts, url: "https://127.0.0.1:8080" };

  it("skip certificate verification", () => {
    expect(words(postLine(tls)).slice(0, 4)).toEqual(["curl", "-sS", "--insecure", `${tls.url}/v1/events`]);
    expect(words(searchLine(tls))).toContain("NODE_TLS_REJECT_UNAUTHORIZED=0");
  });
});

describe("the panel", () => {
  const more = {
    ...facts,
    demoCommand: demoCommand(),
    isDemo: false,
    hasConsole: true,
    workersUrl: "http://127.0.0.1:9",
    tokenLife: "24 hours",
    problems: [],
    resetFolder: "/clone/.weir",
    logs: "/clone/.weir/log",
    envFile: "/clone/.weir/env",
  };

  it("shows the URLs, the token on its own line, the logs and the settings", () => {
    const text = panel({ ...more, oneCopy: true });
    expect(text).toContain("http://127.0.0.1:9/metrics\n");
    expect(text).toContain("/clone/.weir/env\n");
    expect(text).toContain("Weir is running at http://127.0.0.1:8080\n");
    expect(text.split("\n")).toContain("aaa.bbb.ccc");
    expect(text.split("\n")).toContain(postLine(facts));
    expect(text.split("\n")).toContain(searchLine(facts));
    expect(text).toContain("/clone/.weir/log");
  });

  it("shows problems and what to do, only if there are any", () => {
    const problems = ["persist: FAILED: the checkpoint …"];
    const text = panel({ ...more, oneCopy: true, problems });
    expect(text).toContain("\n  persist: FAILED: the checkpoint …\n");
    expect(text).toContain("stop Weir and delete /clone/.weir.");
    expect(panel({ ...more, oneCopy: true, problems, resetFolder: undefined })).not.toContain("delete");
    expect(panel({ ...more, oneCopy: true })).not.toContain("PROBLEMS");
  });

  it("suggests the demo unless it is running", () => {
    expect(panel({ ...more, oneCopy: true })).toContain("stop Weir and run: npm start -- --demo\n");
    expect(panel({ ...more, oneCopy: true, isDemo: true })).toContain("The demo is sending");
  });

  it("warns about a single copy only if there is one broker", () => {
    expect(panel({ ...more, oneCopy: true })).toContain("one copy");
    expect(panel({ ...more, oneCopy: false })).not.toContain("copy");
  });
});
