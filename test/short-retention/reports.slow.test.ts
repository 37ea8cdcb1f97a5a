import { describeReports } from "./reports.suite.ts";

describeReports();
