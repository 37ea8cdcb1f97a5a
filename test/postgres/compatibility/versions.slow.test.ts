import { describeVersion } from "./supported-version.ts";

describeVersion(16);
