import { describeGuides } from "./guides.ts";
import { read } from "./markdown.ts";

const [, readFirst] = /^Read these first[^\n]*\n\n([^]+?)\n\n/m.exec(read("README.md"))!;

describeGuides(["README.md", ...readFirst!.match(/docs\/[\w-]+\.md/g)!]);
