package io.keelstate.flink.suites;

import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.lang.reflect.Method;
import java.util.Set;
import org.apache.flink.runtime.util.EnvironmentInformation;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;

/**
 * The suites of Flink 2.1 expect a backend to refuse a TTL that is switched on or off. Keelstate migrates the state, as
 * that release's RocksDB does and later suites expect. So there, the steps that should throw must all succeed.
 */
final class TtlSwitches implements InvocationInterceptor {
    private static final Set<String> TESTS = Set.of("testRestoreTtlAndRegisterNonTtlStateCompatFailure",
            "testStateMigrationAfterChangingTTLFromEnablingToDisabling",
            "testStateMigrationAfterChangingTTLFromDisablingToEnabling");

    @Override
    public void interceptTestTemplateMethod(Invocation<Void> test, ReflectiveInvocationContext<Method> method,
            ExtensionContext context) throws Throwable {
        if (EnvironmentInformation.getVersion().startsWith("2.1.")
                && TESTS.contains(method.getExecutable().getName())) {
            assertThatThrownBy(test::proceed).hasMessageContaining("Expecting code to raise a throwable");
        } else {
            test.proceed();
        }
    }
}
