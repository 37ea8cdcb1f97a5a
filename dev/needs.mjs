if (missing.length > 0) {
  const advice = noJava === undefined ? "" : ` ${javaAdvice(javaInstallCommand())}`;
  fail(`The tests need ${missing.join(", ")}, which Docker does not replace.${advice}`);
}
