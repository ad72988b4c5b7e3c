package flinkjob

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
)

// Setup names the folder of Flink's distribution, the backend's jar and the jar of flink/chaos.
type Setup struct{ Home, BackendJar, JobJar string }

// Find fills the empty paths from the checkout around the executable or the working directory, or else from the
// executable's package, and makes all of them absolute. Its error names everything that is missing, Java included.
func Find(given Setup) (Setup, error) {
	executable, _ := os.Executable() // an empty path is not searched
	return find(given, executable)
}

func find(given Setup, executable string) (Setup, error) {
	root, problems := checkout(executable), []error{checkJava()}
	for _, part := range []struct {
		path                                        *string
		what, usual, packaged, inside, target, flag string
	}{
		{&given.Home, "Flink's distribution", ".deps/flink", "", "lib", "flink-tools", "flink-home"},
		{&given.BackendJar, "the backend's jar", "flink/backend/target/keelstate-flink-2.2.jar",
			"flink/keelstate-flink-2.2.jar", "", "flink-jar", "flink-jar"},
		{&given.JobJar, "the job's jar", "flink/chaos/target/chaos.jar", "jepsen/chaos.jar", "", "flink-jar",
			"flink-job-jar"},
	} {
		if *part.path == "" {
			*part.path = filepath.Join(root, part.usual)
			packaged := filepath.Join(filepath.Dir(executable), "../share/keelstate", part.packaged)
			if part.packaged != "" && !exists(*part.path) && exists(packaged) {
				*part.path = packaged
			}
		}
		var err error
		if *part.path, err = filepath.Abs(*part.path); err == nil {
			_, err = os.Stat(filepath.Join(*part.path, part.inside))
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("%s is missing (%w); run make %s in a checkout, or give --%s",
				part.what, err, part.target, part.flag))
		}
	}
	return given, errors.Join(problems...)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// checkout returns the working directory if it finds none.
func checkout(executable string) string {
	working, _ := os.Getwd()
	for _, dir := range []string{executable, working} {
		for ; filepath.IsAbs(dir) && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			if exists(filepath.Join(dir, "flink/chaos/pom.xml")) {
				return dir
			}
		}
	}
	return working
}

func checkJava() error {
	const remedy = "put Java 17 or later first on the PATH; make java-tools says what the build needs"
	out, err := exec.Command("java", "-version").CombinedOutput()
	if err != nil {
		return fmt.Errorf("java does not run (%w); %s", err, remedy)
	}
	if version := regexp.MustCompile(`version "(\d+)`).FindSubmatch(out); version != nil {
		if major, err := strconv.Atoi(string(version[1])); err == nil && major >= 17 {
			return nil
		}
	}
	return fmt.Errorf("java is too old (%.60q); %s", out, remedy)
}
