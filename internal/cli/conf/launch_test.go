package conf

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestIgnoredOptionsNameNoPartOfAValue(t *testing.T) {
	for _, option := range []string{
		`-Dpassword="correct horsebattery"`,
		`-Dpassword='correct -horse battery=staple'`,
		`-Dpassword=" -horse "`,
		`"-Dpassword=correct -horse"`,
		`-Dpassword=correct horsebattery`,
		`-Dpassword="horse"`,
		`-Dpassword=it's`,
	} {
		l := NewLaunch(map[string]string{"JAVA_OPT_EXT": "-server " + option + " -Xmx1g", "ROCKETMQ_HOME": t.TempDir()})
		assert.Equal(t, []string{"JAVA_OPT_EXT: ignoring -server, -Dpassword, -Xmx1g"}, l.Ignored("runserver.sh"), option)
	}
}
