<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
    <modelVersion>4.0.0</modelVersion>

    <!-- Only fetches japicmp. It has no parent, whose dependencies would need a build of the client. -->
    <groupId>io.keelstate</groupId>
    <artifactId>keelstate-japicmp</artifactId>
    <version>0</version>
    <packaging>pom</packaging>

    <dependencies>
        <dependency>
            <groupId>com.github.siom79.japicmp</groupId>
            <artifactId>japicmp</artifactId>
            <version>1.1.0</version>
        </dependency>
    </dependencies>

    <build>
        <plugins>
            <plugin>
                <artifactId>maven-dependency-plugin</artifactId>
                <version>3.11.0</version>
                <configuration>
                    <stripVersion>true</stripVersion>
                    <overWriteReleases>true</overWriteReleases>
                    <outputDirectory>${project.build.directory}/japicmp</outputDirectory>
                </configuration>
            </plugin>
        </plugins>
    </build>
</project>
