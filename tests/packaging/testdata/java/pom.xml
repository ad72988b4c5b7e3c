<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
    <modelVersion>4.0.0</modelVersion>

    <!-- A user's project. The client's pom has to bring in everything else. -->
    <groupId>example</groupId>
    <artifactId>distances</artifactId>
    <version>1</version>

    <dependencies>
        <dependency>
            <groupId>io.keelstate</groupId>
            <artifactId>keelstate-client</artifactId>
            <version>${keelstate.version}</version>
        </dependency>
    </dependencies>
</project>
