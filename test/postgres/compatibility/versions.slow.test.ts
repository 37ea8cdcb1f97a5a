import { describeVersion } from "./supported-version.suite.ts";

describeVersion(16);
