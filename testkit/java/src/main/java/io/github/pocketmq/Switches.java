package io.github.pocketmq;

import java.io.IOException;
import java.io.InputStream;
import java.util.Locale;
import java.util.Properties;
import java.util.stream.Stream;

/** The settings "strict" and "chaos" for all tests. An unset one is "". The server checks the values. */
final class Switches {
    private Switches() {
    }

    /** Returns the system property, or else the environment variable, or else the configured value. */
    static String get(String name, String configured) {
        return Stream.of(System.getProperty("pocketmq." + name), System.getenv("POCKETMQ_" + name.toUpperCase(Locale.ROOT)), configured)
                .filter(value -> value != null && !value.trim().isEmpty()).findFirst().orElse("").trim();
    }

    /** For code that cannot get JUnit's configuration parameters: it reads their file. */
    static String get(String name) {
        Properties file = new Properties();
        try (InputStream in = Switches.class.getResourceAsStream("/junit-platform.properties")) {
            if (in != null) {
                file.load(in);
            }
        } catch (IOException e) {
            throw new PocketMQException("read junit-platform.properties: " + e, e);
        }
        return get(name, file.getProperty("pocketmq." + name));
    }
}
