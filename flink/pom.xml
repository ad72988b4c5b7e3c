<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
    <modelVersion>4.0.0</modelVersion>

    <groupId>io.keelstate</groupId>
    <artifactId>keelstate-flink-parent</artifactId>
    <version>1.0.0</version>
    <packaging>pom</packaging>

    <modules>
        <module>../clients/java</module>
        <module>backend</module>
        <module>flights</module>
        <module>chaos</module>
        <module>bench</module>
        <module>compat</module>
    </modules>

    <properties>
        <!-- The jars run inside Flink's JVM, and Flink's own images have Java 17. -->
        <maven.compiler.release>17</maven.compiler.release>
        <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
        <flink.version>2.2.0</flink.version>
        <!-- The release in the name of the backend's jar, the jar's folder, and the sources that differ by release. -->
        <flink.jar>2.2</flink.jar>
        <flink.jar.folder>target</flink.jar.folder>
        <flink.layer>flink-2</flink.layer>
        <!-- Each release has its own, so that a build never finds the classes of another. -->
        <flink.target>target</flink.target>
        <!-- Flink's SQL suites start their queries through this small module. That of 2.1 fits the planner of 2.2. -->
        <scala-bridge.version>2.1.0</scala-bridge.version>
        <!-- It only writes snapshots for tests. That of 2.2 also runs on 2.1. -->
        <forst.version>2.2.0</forst.version>
        <!-- The SQL tests on 2.1 take this module from 2.2 too. -->
        <test-connector.version>${forst.version}</test-connector.version>
        <junit.version>6.1.3</junit.version>
        <mockito.version>5.25.0</mockito.version>
        <slf4j.version>1.7.36</slf4j.version>
    </properties>

    <dependencyManagement>
        <dependencies>
            <dependency>
                <groupId>org.junit</groupId>
                <artifactId>junit-bom</artifactId>
                <version>${junit.version}</version>
                <type>pom</type>
                <scope>import</scope>
            </dependency>
        </dependencies>
    </dependencyManagement>

    <dependencies>
        <dependency>
            <groupId>org.junit.jupiter</groupId>
            <artifactId>junit-jupiter</artifactId>
            <scope>test</scope>
        </dependency>
        <dependency>
            <groupId>org.assertj</groupId>
            <artifactId>assertj-core</artifactId>
            <version>3.27.7</version>
            <scope>test</scope>
        </dependency>
        <dependency>
            <groupId>io.keelstate</groupId>
            <artifactId>keelstate-client</artifactId>
            <version>${project.version}</version>
            <type>test-jar</type>
            <scope>test</scope>
            <exclusions>
                <exclusion>
                    <groupId>*</groupId>
                    <artifactId>*</artifactId>
                </exclusion>
            </exclusions>
        </dependency>
    </dependencies>

    <build>
        <directory>${project.basedir}/${flink.target}</directory>
        <plugins>
            <plugin>
                <!-- All commits until the next release have one version, so an installed jar may be of any of them. -->
                <artifactId>maven-enforcer-plugin</artifactId>
                <version>3.8.0</version>
                <executions>
                    <execution>
                        <goals>
                            <goal>enforce</goal>
                        </goals>
                        <configuration>
                            <rules>
                                <requireProperty>
                                    <property>session.projects</property>
                                    <regex>.*io\.keelstate:keelstate-client:.*</regex>
                                    <regexMessage>
                                        This build leaves out clients/java, and would use an installed client.
                                        Run mvn -f flink/pom.xml --projects MODULE --also-make.
                                    </regexMessage>
                                </requireProperty>
                                <requireJavaVersion>
                                    <version>25</version>
                                </requireJavaVersion>
                                <requireMavenVersion>
                                    <version>3.10</version>
                                </requireMavenVersion>
                            </rules>
                        </configuration>
                    </execution>
                </executions>
            </plugin>
            <plugin>
                <artifactId>maven-clean-plugin</artifactId>
                <version>3.5.0</version>
            </plugin>
            <plugin>
                <artifactId>maven-resources-plugin</artifactId>
                <version>3.5.0</version>
            </plugin>
            <plugin>
                <artifactId>maven-compiler-plugin</artifactId>
                <version>3.16.0</version>
                <configuration>
                    <compilerArgs>
                        <!-- Flink's classes name annotations and jars that they do not bring along. -->
                        <arg>-Xlint:all,-classfile,-path,-processing</arg>
                        <arg>-Werror</arg>
                    </compilerArgs>
                </configuration>
            </plugin>
            <plugin>
                <artifactId>maven-surefire-plugin</artifactId>
                <version>3.7.0</version>
                <configuration>
                    <!-- Tests are too brief for the optimizing compiler, and often wait for their nodes.
                         The packages are those that Flink's own configuration opens on Java 17. -->
                    <forkCount>2</forkCount>
                    <argLine>
                        -Xmx2g -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=240m -XX:+UseSerialGC
                        --add-opens=java.base/java.util=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED
                    </argLine>
                    <redirectTestOutputToFile>true</redirectTestOutputToFile>
                </configuration>
            </plugin>
            <plugin>
                <artifactId>maven-jar-plugin</artifactId>
                <version>3.5.1</version>
                <configuration>
                    <archive>
                        <manifest>
                            <addDefaultImplementationEntries>true</addDefaultImplementationEntries>
                        </manifest>
                    </archive>
                </configuration>
            </plugin>
            <plugin>
                <artifactId>maven-install-plugin</artifactId>
                <version>3.2.0</version>
            </plugin>
            <plugin>
                <artifactId>maven-checkstyle-plugin</artifactId>
                <version>3.6.0</version>
                <configuration>
                    <configLocation>${maven.multiModuleProjectDirectory}/../build/checkstyle.xml</configLocation>
                    <includeTestSourceDirectory>true</includeTestSourceDirectory>
                    <sourceDirectories>${project.basedir}/src/main</sourceDirectories>
                    <testSourceDirectories>${project.basedir}/src/test</testSourceDirectories>
                </configuration>
                <dependencies>
                    <dependency>
                        <groupId>com.puppycrawl.tools</groupId>
                        <artifactId>checkstyle</artifactId>
                        <version>14.6.0</version>
                    </dependency>
                </dependencies>
            </plugin>
        </plugins>
    </build>

    <profiles>
        <profile>
            <!-- Its downloads are large, so make test leaves it out. -->
            <id>conformance</id>
            <modules>
                <module>conformance</module>
            </modules>
        </profile>
        <profile>
            <!-- The Makefile sets the variable from FLINK. -->
            <id>flink-2.3</id>
            <activation>
                <property>
                    <name>env.FLINK_RELEASE</name>
                    <value>2.3</value>
                </property>
            </activation>
            <properties>
                <flink.version>2.3.0</flink.version>
                <forst.version>2.3.0</forst.version>
                <flink.target>target/flink-2.3</flink.target>
                <!-- It must not replace the jar that is shipped, which is compiled against 2.2. -->
                <flink.jar.folder>${flink.target}</flink.jar.folder>
                <scala-bridge.version>2.3.0</scala-bridge.version>
            </properties>
        </profile>
        <profile>
            <id>flink-2.1</id>
            <activation>
                <property>
                    <name>env.FLINK_RELEASE</name>
                    <value>2.1</value>
                </property>
            </activation>
            <properties>
                <flink.version>2.1.0</flink.version>
                <flink.jar>2.1</flink.jar>
                <flink.target>target/flink-2.1</flink.target>
            </properties>
        </profile>
        <profile>
            <id>flink-1.20</id>
            <activation>
                <property>
                    <name>env.FLINK_RELEASE</name>
                    <value>1.20</value>
                </property>
            </activation>
            <properties>
                <flink.version>1.20.0</flink.version>
                <flink.jar>1.20</flink.jar>
                <flink.layer>flink-1</flink.layer>
                <flink.target>target/flink-1.20</flink.target>
                <!-- Its suites use a class that Mockito 4 has removed. -->
                <mockito.version>3.12.4</mockito.version>
            </properties>
        </profile>
    </profiles>
</project>
