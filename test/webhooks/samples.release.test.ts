import { describeSamples } from "./samples.suite.ts";

describeSamples("release");
