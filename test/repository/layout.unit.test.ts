import { dirname, join } from "node:path";
import { expect, test } from "vitest";

import { FILES, read } from "../support/markdown.ts";

const MODULES = FILES.filter((file) => /^test\/.+\/.+\.ts$/.test(file));
const HELPERS = MODULES.filter((file) => !/\.(test|suite)\.ts$/.test(file));

const folderOf = (file: string): string => file.split("/")[1]!;

test("test/README.md names every folder of tests", () => {
  const folders = [...new Set(MODULES.map(folderOf))];
  expect(folders.filter((folder) => !read("test/README.md").includes(`\`${folder}/\``))).toEqual([]);
});

test("a helper that another folder imports is in test/support/", () => {
  const misplaced = MODULES.flatMap((file) =>
    Array.from(read(file).matchAll(/from "(\.\.\/.+)"/g), ([, path]) => join(dirname(file), path!))
      .filter((helper) => HELPERS.includes(helper) && !["support", folderOf(file)].includes(folderOf(helper)))
      .map((helper) => `${file} imports ${helper}`),
  );
  expect(misplaced).toEqual([]);
});

test("a file that declares tests is named *.test.ts or *.suite.ts", () => {
  const importsTest = /^import \{[^}]*\b(test|it)\b[^}]*\} from "vitest"/m;
  expect(HELPERS.filter((file) => importsTest.test(read(file)))).toEqual([]);
});

test("proto/README.md lists exactly the services of the API", () => {
  const protos = FILES.filter((file) => file.startsWith("proto/weir/"));
  const services = protos.flatMap((file) => read(file).match(/(?<=^service )\w+/gm) ?? []);
  const listed = read("proto/README.md").match(/\w+Service\b/g);
  expect(listed?.toSorted()).toEqual(services.toSorted());
});
